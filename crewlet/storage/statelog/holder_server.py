"""Answers other nodes' reads and writes from this node's own copies. It never forwards one.

A node without data, or with a broken copy of a state log, sends its requests here.
"""

from collections.abc import Callable, Iterable
from typing import Any

import msgspec
import structlog
from msgspec import Struct

from actors.ports import Clock
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.copy.supervisor import ManagedReplica
from crewlet.storage.statelog.domain import Command, Question, Rejected
from crewlet.storage.statelog.envelope import Author
from crewlet.storage.statelog.holders import wire
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import BadParams, LogRefusal, ReadRefused, WriteRefused
from crewlet.storage.statelog.service import START_S

log = structlog.get_logger(__name__)


class _Nothing(Struct, frozen=True):
    pass


class _Unsupported(Exception):
    """This version cannot run the request."""


class HolderServer:
    """Answers the requests of other nodes.

    `replica_of` returns this node's replica of a state log, or None if the node does not run the
    domain.
    """

    def __init__(self, replica_of: Callable[[str], ManagedReplica | None], clock: Clock) -> None:
        self._replica_of = replica_of
        self._clock = clock

    async def answer(self, data: bytes) -> bytes:
        """Return the encoded reply to an encoded request. Errors become replies too."""
        try:
            encoded = msgspec.json.encode(await self._reply(data))
        except Exception as error:
            log.exception("holder_request_failed")
            return msgspec.json.encode(wire.Failed(f"it failed with {type(error).__name__}"))
        if len(encoded) > wire.MAX_BYTES:
            return msgspec.json.encode(
                wire.Invalid(
                    f"the answer has {len(encoded)} bytes, and at most {wire.MAX_BYTES} pass "
                    "between nodes; ask for less, or ask on a node with data"
                )
            )
        return encoded

    async def _reply(self, data: bytes) -> wire.Reply:
        try:
            request = _decode(wire.read_request, data)
            managed = self._replica_of(request.domain)
            if managed is None:
                return wire.NotRun(f"it does not run the domain {request.domain}")
            await managed.first_attempt(START_S)
            if isinstance(request, wire.ReadRequest):
                return await self._read(managed, request)
            return await self._write(managed, request)
        except _Unsupported as error:
            return wire.NotRun(str(error), unsupported=True)
        except (LogRefusal, Rejected, BadParams) as error:
            return wire.reply_of(error)

    async def _read(self, managed: ManagedReplica, request: wire.ReadRequest) -> wire.Reply:
        question = _find_by_name(managed.domain.questions, request.name)
        args = _decode(wire.read_strictly, request.args, question.args)
        if request.freshness.level is None:
            raise _Unsupported("the read has no level")
        if managed.replica is None:
            return wire.NotRun(managed.reason)
        answer = await managed.replica.read(question, args, request.freshness)
        return wire.Answered(wire.as_raw(answer))

    async def _write(self, managed: ManagedReplica, request: wire.WriteRequest) -> wire.Reply:
        command = _find_by_name(managed.domain.commands, request.name)
        args = _decode(wire.read_strictly, request.args, command.args)
        by = _decode(wire.read_strictly, request.by, Author)
        if (now := self._clock.now().timestamp()) > request.expires:
            late = f"the write expired {now - request.expires:.0f} s ago; compare the nodes' clocks"
            return wire.NotRun(late, now=now)
        if request.floor is not None:
            await _wait_for_position(managed, request.floor)
        if managed.replica is None:
            return wire.NotRun(managed.reason)
        return wire.Wrote(await managed.replica.write(command, args, by=by, op_id=request.op_id))


async def _wait_for_position(managed: ManagedReplica, floor: Position) -> None:
    """Wait until the copy has applied the log up to `floor`. Raises WriteRefused if it is behind.

    The wait is an empty read at the level `session`. Other refusals of that read are ignored,
    because the write that follows reports them itself.
    """
    if managed.replica is None:
        return
    nothing = Question(
        managed.domain.name, "floor", _Nothing, bool, lambda t, a: (), lambda t, a: True, light=True
    )
    try:
        await managed.replica.read(
            nothing, _Nothing(), Freshness(level="session", min_position=floor)
        )
    except ReadRefused as refused:
        if refused.code == "behind":
            raise WriteRefused("behind", refused.detail, refused.retry_after_s) from None


def _find_by_name[Named: (Command[Any], Question[Any, Any])](
    known: Iterable[Named], name: str
) -> Named:
    for one in known:
        if one.name == name:
            return one
    raise _Unsupported(f"it does not know `{name}`")


def _decode[T](read: Callable[..., T], *args: object) -> T:
    """Call a decoder. Input that it cannot read makes the request unsupported."""
    try:
        return read(*args)
    except wire.UNREADABLE as error:
        raise _Unsupported(str(error)) from None
