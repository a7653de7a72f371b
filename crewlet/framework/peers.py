"""How a node calls a verb on another node."""

import contextlib
from typing import Final

import msgspec
from msgspec import Raw, Struct

from actors.admin import Caller, Failure
from crewlet import topics
from crewlet.broker.ask_node import NoReply, ask_node
from crewlet.broker.port import CompanyBroker

WAIT_S: Final = 2.0
"""A listing is printed without the details of a node that takes longer."""


class NodeRequest(Struct, frozen=True):
    """A call of a verb that is forwarded to another node.

    - `chosen` says that the user named that node, so it may forward the call again.
    - `follow` is the id of the stream, for a verb that streams. The first request opens the stream.
    - `continues` asks for the stream's next piece.
    - `left` closes the stream.
    """

    verb: str
    args: Raw
    caller: Caller
    chosen: bool = False
    follow: str = ""
    left: bool = False
    continues: bool = False


class NodeReply(Struct, frozen=True):
    """The rows of a reply and its failure, if any. `more`: further pieces follow."""

    rows: tuple[Raw, ...] = ()
    failure: Failure | None = None
    more: bool = False


async def ask_peer[T](
    broker: CompanyBroker,
    peer: str,
    verb: str,
    args: Struct,
    caller: Caller,
    kind: type[T],
    *,
    within_s: float = WAIT_S,
) -> list[T]:
    """Return the rows of a verb on `peer`; none if it is silent or does not know the verb."""
    body = msgspec.json.encode(NodeRequest(verb, Raw(msgspec.json.encode(args)), caller))
    with contextlib.suppress(NoReply, msgspec.MsgspecError):
        answer = await ask_node(broker, topics.node_control(peer), body, within_s)
        rows = msgspec.json.decode(answer, type=NodeReply).rows
        return [msgspec.json.decode(row, type=kind) for row in rows]
    return []
