"""What a broker reports about the servers that hold its streams."""

import hashlib
import string
from typing import Final, Protocol, runtime_checkable

from msgspec import Struct

PEER_ID_CHARS: Final = 8
_DIGITS: Final = string.digits + string.ascii_uppercase + string.ascii_lowercase


class Replica(Struct, frozen=True):
    """One server's copy of a stream. `server` is empty if the cluster does not know its name."""

    stream: str
    peer: str
    server: str = ""


class Replication(Struct, frozen=True, kw_only=True):
    """The state of the streams' copies in a cluster of brokers.

    - `behind` has the replicas that are not current.
    - `holders` has the servers with current replicas.
    - `voters` has the peer ids of all servers that ever joined. Only a member of the cluster knows
      them.
    """

    behind: tuple[Replica, ...] = ()
    holders: tuple[str, ...] = ()
    voters: tuple[str, ...] = ()


@runtime_checkable
class SupportsReplication(Protocol):
    """A broker that can keep a stream on several servers."""

    async def replication(self) -> Replication:
        """Ask the leaders of all streams. Raises Unavailable if none answers."""


def peer_id(server: str) -> str:
    """Return the id that nats-server derives from a server's name."""
    digest = hashlib.sha256(server.encode()).digest()
    return "".join(_DIGITS[byte % len(_DIGITS)] for byte in digest[:PEER_ID_CHARS])
