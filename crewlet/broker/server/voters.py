"""Reads from a member's store which servers its cluster counts towards a majority.

The server tells this only to a system account, which an embedded cluster does not have.
"""

from pathlib import Path
from typing import Final

from crewlet.broker.replication import PEER_ID_CHARS

FILE: Final = "jetstream/$SYS/_js_/_meta_/peers.idx"
"""The cluster's size and the number of ids, in four bytes each, and then the ids."""


def read_voters(store: Path) -> tuple[str, ...]:
    """Return their peer ids; none if the file is missing or has another layout."""
    try:
        data = (store / FILE).read_bytes()
    except OSError:
        return ()
    size = int.from_bytes(data[4:8], "little") * PEER_ID_CHARS
    ids = data[8 : 8 + size]
    if len(ids) < size or not ids.isalnum():
        return ()
    return tuple(ids[at : at + PEER_ID_CHARS].decode() for at in range(0, size, PEER_ID_CHARS))
