"""Sends a read or a write to the other data nodes, least lag first, until one of them answers.

A node without data asks them for every request, and a data node when its own copy refuses.

Each of those nodes holds a copy of the state log, and so is a holder. A holder that refuses for a
reason of its own, such as lag, is passed over. A refusal that all would give is raised at once.
"""

import asyncio
import contextlib
import hashlib
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from actors.ports import Clock
from crewlet.broker.ask_node import NoReply, RequestBroker, ask_node
from crewlet.errors import StoreUnavailable
from crewlet.storage.statelog.answers import Answer, Freshness, Written
from crewlet.storage.statelog.domain import Command, Question
from crewlet.storage.statelog.envelope import Author
from crewlet.storage.statelog.holders import wire
from crewlet.storage.statelog.operation_id import RandomBits, new_op_id
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import (
    HEARTBEAT_S,
    BadParams,
    LogRefusal,
    ReadRefused,
    WriteRefused,
)
from crewlet.storage.statelog.trim import NodePosition

READ_S: Final = 10.0
"""A holder's longest read: a barrier of 5 s, a wait of 2 s and a transaction of 2 s."""

WRITE_S: Final = 15.0

BUDGET_S: Final = 20.0
"""After this time no further holder is asked."""

EXPIRES_S: Final = 120.0
"""A holder drops a write that is older than this, as after its process was frozen.

The time is generous, to allow for clocks that differ.
"""

LIST_S: Final = 2.0
"""How long a request waits for the list of holders.

After all known holders have failed, a list that is older than this is also read again.
"""

DEMOTED_S: Final = 60.0
"""How long a holder that did not serve a request is asked after the others."""

_COPY_REFUSALS: Final = frozenset(
    {
        "behind",
        "too_stale",
        "stalled",
        "deferred",
        "deferred_scope_unknown",
        "below_floor",
        "floor_unknown",
        "eviction_unknown",
        "evicted",
        "wrong_stream",
    }
)
"""The refusals that are about one node's copy, so that another node may still serve the request."""

_HOLDER_REFUSALS: Final = _COPY_REFUSALS | {
    "maintenance",
    "broker_refused",
    "broker_unreachable",
    "no_quorum",
}
"""The refusals of one holder after which the next one is still worth asking."""

type Positions = Callable[[str], Awaitable[Sequence[NodePosition]]]
"""Returns what the data nodes last reported about a domain. Raises StoreUnavailable."""


class Holders:
    """The other data nodes, as the node `node_id` reaches them.

    In a `mode` other than normal, this node must not append to a log, so it does not ask a holder
    to append for it either.
    """

    def __init__(
        self,
        broker: RequestBroker,
        positions: Positions,
        *,
        node_id: str,
        clock: Clock,
        mode: str = "normal",
        randomness: RandomBits | None = None,
    ) -> None:
        self._broker = broker
        self._positions = positions
        self._node_id = node_id
        self._clock = clock
        self._mode = mode
        self._random = randomness or random.SystemRandom()
        # By domain: when its holders were last listed, and their rows.
        self._holder_lists: dict[str, tuple[float, Sequence[NodePosition]]] = {}
        self._failed_at: dict[tuple[str, str], float] = {}  # by domain and node

    @staticmethod
    def may_help(refusal: LogRefusal) -> bool:
        """Whether another node's copy may serve what this node's own copy refused."""
        return refusal.code in _COPY_REFUSALS

    async def read[A: Struct, R](
        self,
        question: Question[A, R],
        args: A,
        freshness: Freshness,
        own: ReadRefused | None = None,
    ) -> Answer[R]:
        """Read from the first holder that answers, at the level of `freshness`.

        `own` is the refusal of this node's own copy, if it has one. It is raised if no holder
        answers.
        """
        if self._mode != "normal" and freshness.level == "linearizable":
            raise own or ReadRefused("maintenance", self._mode)
        request = wire.ReadRequest(
            domain=question.domain, name=question.name, args=wire.as_raw(args), freshness=freshness
        )
        data = msgspec.json.encode(request)
        if len(data) > wire.MAX_BYTES:
            raise own or BadParams(_too_large(len(data)))
        misses: list[tuple[str, wire.Reply]] = []
        async for node, reply in self._replies(question.domain, data, READ_S):
            if isinstance(reply, wire.Answered):
                try:
                    return _answer_of(reply, question)
                except wire.UNREADABLE as error:
                    misses.append((node, wire.NotRun(f"its answer: {error}", unsupported=True)))
            else:
                _raise_if_final(node, reply, ReadRefused)
                misses.append((node, reply))
        code = "behind" if self._broker.connected else "broker_unreachable"
        raise own or _unserved(misses, ReadRefused, code)

    async def write[A: Struct](
        self,
        command: Command[A],
        args: A,
        *,
        by: Author,
        op_id: str = "",
        floor: Position | None = None,
        own: WriteRefused | None = None,
    ) -> Written:
        """Try the write on one holder after another, always under the same operation id.

        Once a holder may have stored the record, or may still do so, only `applied` or `pending`
        from a later one is returned. Otherwise the outcome is `unknown`, because a refusal would
        promise that the write had no effect. A holder first catches up to `floor`. `own` is as in
        `read`.
        """
        if self._mode != "normal":
            raise own or WriteRefused("broker_refused", f"this node is in {self._mode} mode")
        op_id = op_id or new_op_id(self._clock.now(), self._random)
        request = wire.WriteRequest(
            domain=command.domain,
            name=command.name,
            args=wire.as_raw(args),
            by=wire.as_raw(by),
            op_id=op_id,
            expires=self._clock.now().timestamp() + EXPIRES_S,
            floor=floor,
        )
        data = msgspec.json.encode(request)
        if len(data) > wire.MAX_BYTES:
            raise WriteRefused("record_too_large", _too_large(len(data)))
        unsure = False
        misses: list[tuple[str, wire.Reply]] = []
        async for node, reply in self._replies(command.domain, data, WRITE_S):
            if isinstance(reply, wire.NotRun) and reply.now is not None:
                # The reply came in time, so the request was not late: the clocks differ.
                again = msgspec.structs.replace(request, expires=reply.now + EXPIRES_S)
                reply = await self._ask(node, msgspec.json.encode(again), WRITE_S)
            if isinstance(reply, wire.Wrote):
                outcome = reply.written.outcome
                if outcome in ("applied", "pending") or (outcome == "unchanged" and not unsure):
                    return reply.written
            unsure = unsure or isinstance(reply, wire.Wrote | wire.Failed)
            if not unsure:
                _raise_if_final(node, reply, WriteRefused)
            misses.append((node, reply))
        if unsure:
            return Written(outcome="unknown", position=None, op_id=op_id)
        raise own or _unserved(misses, WriteRefused, "behind")

    async def _replies(
        self, domain: str, data: bytes, within_s: float
    ) -> AsyncIterator[tuple[str, wire.Reply]]:
        """Yield the reply of one holder after another, until the caller stops or time runs out.

        A caller that goes on has rejected the last reply, so that holder is asked last for
        DEMOTED_S.
        """
        began = self._clock.monotonic()
        asked = {self._node_id}
        for max_age_s in (HEARTBEAT_S, LIST_S):  # a node may have joined since the list was read
            for node in await self._by_lag(domain, max_age_s, began):
                if node not in asked and self._clock.monotonic() - began < BUDGET_S:
                    asked.add(node)
                    yield node, await self._ask(node, data, within_s)
                    self._failed_at[domain, node] = self._clock.monotonic()

    async def _ask(self, node: str, data: bytes, within_s: float) -> wire.Reply:
        try:
            return wire.read_reply(
                await ask_node(self._broker, wire.subject_of(node), data, within_s)
            )
        except NoReply as silence:
            return wire.Failed(str(silence)) if silence.may_have_run else wire.NotRun(str(silence))

    async def _by_lag(self, domain: str, max_age_s: float, began: float) -> list[str]:
        """The holders in the order to ask. Without the store, the last known list serves."""
        read_at, rows = self._holder_lists.get(domain, (-math.inf, ()))
        # An empty list is read again for each request, and another one after `max_age_s`.
        if self._broker.connected and (read_at < began - (max_age_s if rows else 0.0)):
            with contextlib.suppress(StoreUnavailable, TimeoutError):
                async with asyncio.timeout(LIST_S):
                    rows = await self._positions(domain)
            self._holder_lists[domain] = self._clock.monotonic(), rows
        return [row.node for row in sorted(rows, key=lambda row: self._rank(domain, row))]

    def _rank(self, domain: str, row: NodePosition) -> tuple[Any, ...]:
        """Return a holder's sort key: recent failures and faults last, then by how current it is.

        The final digest makes each node prefer a different one among equals, which spreads the
        load.
        """
        failed_at = self._failed_at.get((domain, row.node))
        return (
            failed_at is not None and self._clock.monotonic() - failed_at < DEMOTED_S,
            bool(row.finding or row.error or row.mode != "normal"),
            -row.generation,
            row.lag is None,
            row.lag or 0,
            row.retained,
            hashlib.sha256(f"{self._node_id} {row.node}".encode()).digest(),
        )


def _answer_of[A: Struct, R](reply: wire.Answered, question: Question[A, R]) -> Answer[R]:
    generic: Any = Answer
    answer: Answer[R] = msgspec.json.decode(reply.answer, type=generic[question.result])
    return answer


def _raise_if_final[Refusal: (ReadRefused, WriteRefused)](
    node: str, reply: wire.Reply, kind: type[Refusal]
) -> None:
    """Raise the reply's error if every other holder would give the same one."""
    if isinstance(reply, wire.RuleRejected):
        raise reply.error()
    if isinstance(reply, wire.Invalid):
        raise BadParams(reply.message)
    if isinstance(reply, wire.Refused) and reply.code in kind.table.keys() - _HOLDER_REFUSALS:
        raise _refusal(node, reply, kind)


def _unserved[Refusal: (ReadRefused, WriteRefused)](
    misses: Sequence[tuple[str, wire.Reply]], kind: type[Refusal], code: str
) -> LogRefusal | BadParams:
    """Return the error for a request that no holder served. Prefer one that is worth a retry."""
    refusals = [
        _refusal(node, reply, kind)
        for node, reply in misses
        if isinstance(reply, wire.Refused) and reply.code in kind.table
    ]
    if refusals:
        return min(refusals, key=lambda refusal: not refusal.refusal.retry)
    reasons = "; ".join(f"{node}: {_reason(reply)}" for node, reply in misses)
    if misses and all(isinstance(one, wire.NotRun) and one.unsupported for _, one in misses):
        return BadParams(f"no data node understands the request ({reasons}); run one version")
    unserved = kind(code, reasons or "none is known")
    unserved.refusal = replace(
        unserved.refusal,
        cause="This node has no data, and no data node answered.",
        hint="Try again. If it persists, check that a node with the role `data` runs.",
    )
    return unserved


def _refusal[Refusal: (ReadRefused, WriteRefused)](
    node: str, reply: wire.Refused, kind: type[Refusal]
) -> Refusal:
    detail = f"on {node}: {reply.detail}" if reply.detail else f"on {node}"
    return kind(reply.code, detail, reply.retry_after_s)


def _reason(reply: wire.Reply) -> str:
    if isinstance(reply, wire.NotRun | wire.Failed):
        return reply.message
    return f"it refuses with {reply.code}" if isinstance(reply, wire.Refused) else "a wrong reply"


def _too_large(size: int) -> str:
    return f"the request has {size} bytes, and at most {wire.MAX_BYTES} pass between nodes"
