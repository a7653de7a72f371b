"""Asks other nodes for the details that only they know, to complete a listing."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Sequence
from typing import Final, TypeVar

import msgspec
from msgspec import Raw, Struct

from actors.admin import Caller
from actors.ports import BrokerError
from crewlet import topics
from crewlet.node.core import NodeCore
from crewlet.node.seats import SeatRow
from crewlet.node.verbs.dispatcher import NodeReply, NodeRequest

WAIT_S: Final = 2.0
"""A listing is printed without the details of a node that takes longer."""

T = TypeVar("T")


class Handles(Struct, frozen=True, forbid_unknown_fields=True):
    handles: tuple[str, ...] = ()


async def ask_peer(
    node: NodeCore, peer: str, verb: str, args: Struct, caller: Caller, kind: type[T]
) -> list[T]:
    """Return the rows of a verb on `peer`; none if it is silent or does not know the verb."""
    body = msgspec.json.encode(NodeRequest(verb, Raw(msgspec.json.encode(args)), caller))
    with contextlib.suppress(BrokerError, msgspec.MsgspecError):
        subject = topics.node_control(peer)
        for answer in await node.broker.ask(subject, body, wanted=1, within_s=WAIT_S):
            rows = msgspec.json.decode(answer, type=NodeReply).rows
            return [msgspec.json.decode(row, type=kind) for row in rows]
    return []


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
            ask_peer(node, peer, "seats.local", Handles(tuple(handles)), caller, SeatRow)
            for peer, handles in remote.items()
        )
    )
    known = {row.handle: row for reply in replies for row in reply}
    return [_merged(row, known.get(row.handle)) for row in rows]


def _merged(row: SeatRow, remote: SeatRow | None) -> SeatRow:
    if remote is None or remote.owner != row.owner:
        return row
    return msgspec.structs.replace(
        row, state=remote.state, turns=remote.turns, last_turn=remote.last_turn
    )
