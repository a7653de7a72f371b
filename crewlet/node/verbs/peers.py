"""Asks other nodes for the details that only they know, to complete a listing."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence

import msgspec
from msgspec import Struct

from actors.admin import Caller
from crewlet.framework.peers import ask_peer
from crewlet.node.core import NodeCore
from crewlet.node.seats.listing import SeatRow


class Handles(Struct, frozen=True, forbid_unknown_fields=True):
    handles: tuple[str, ...] = ()


async def with_remote_states(
    node: NodeCore, rows: Sequence[SeatRow], caller: Caller
) -> list[SeatRow]:
    """Fill in the state and the turns of the seats that other nodes run."""
    remote: dict[str, list[str]] = defaultdict(list)
    for row in rows:
        if row.owner not in ("", node.node_id):
            remote[row.owner].append(row.handle)
    replies = await asyncio.gather(
        *(
            ask_peer(node.broker, peer, "seats.local", Handles(tuple(handles)), caller, SeatRow)
            for peer, handles in remote.items()
        )
    )
    known = {row.handle: row for reply in replies for row in reply}
    return [_merged(row, known.get(row.handle)) for row in rows]


def _merged(row: SeatRow, remote: SeatRow | None) -> SeatRow:
    """Return the row with its owner's details, unless the owner was silent or has changed."""
    if remote is None or remote.owner != row.owner:
        return row
    return msgspec.structs.replace(
        row,
        state=remote.state,
        condition=remote.condition,
        turns=remote.turns,
        last_turn=remote.last_turn,
        reflecting_s=remote.reflecting_s,
    )
