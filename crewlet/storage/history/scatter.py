"""Puts a question about the past to every node's event store, within one time limit.

Each node is asked on its own subject. So a node whose process is gone causes no wait, and we know
which node sent an unreadable reply. The broker stores neither questions nor replies.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

import msgspec

from actors.ports import Clock
from crewlet.broker.ask_node import NoReply
from crewlet.storage.event_store import custody_handover, writer
from crewlet.storage.event_store.rows import KEEP_DAYS, micros, moment
from crewlet.storage.event_store.schema import DAY
from crewlet.storage.history.answers import Coverage, Reason
from crewlet.storage.history.coverage import (
    Member,
    Missing,
    coverage_of,
    needs_unretained,
    without_refilled_gaps,
)
from crewlet.storage.history.local import LocalHistory
from crewlet.storage.history.wire import SECOND, VERSION, Name, Question, Reply, Versioned

BUDGET_S: Final = 2.0

WAIT_S: Final = 1.8
"""The part of the budget that is spent waiting for nodes. The rest is for the merge."""

FIRST_OF_TWO_S: Final = 1.2
"""The first of two rounds ends here, so that a silent node leaves time for the second."""

ASK_AFTER_DEPARTURE: Final = 600 * SECOND
"""How long a node is still asked after it left.

It may be stopping, or about to renew its session.
"""

type Send = Callable[[str, bytes, float], Awaitable[bytes]]
"""Sends a question to a node and waits so many seconds for its reply, as `ask_node` does."""


class Scatter:
    """One read of the fleet's history, in one or more rounds of questions to all nodes.

    A node that fails in one round is not asked in the next. `own` is this node's id; its questions
    go to `local`. `instant` is when the read began and `floor` is `days` earlier, both in
    microseconds.
    """

    def __init__(
        self,
        own: str,
        local: LocalHistory,
        send: Send,
        clock: Clock,
        members: Sequence[Member],
        days: int = KEEP_DAYS,
    ) -> None:
        self.instant = micros(clock.now())
        self.days = days
        self.floor = self.instant - days * DAY
        self.replies: dict[str, Reply] = {}
        self.needs_unretained = False  # a question was about events that no refill brings back
        self._node_id = own
        self._local = local
        self._send = send
        self._clock = clock
        self._members = members
        self._began = clock.monotonic()

    async def ask(self, name: Name, *, until_s: float = WAIT_S, **args: Any) -> list[Reply]:
        """Return the replies that arrive until `until_s` after the start of the read."""
        question = Question(
            name=name, instant=self.instant, asker=self._node_id, days=self.days, **args
        )
        self.needs_unretained |= needs_unretained(question)
        within_s = max(0.05, self._began + until_s - self._clock.monotonic())
        asked = [
            member.id
            for member in self._members
            if (member.left is None or self.instant - member.left < ASK_AFTER_DEPARTURE)
            and not (member.id in self.replies and self.replies[member.id].code)
        ]
        replies = await asyncio.gather(*(self._ask(id, question, within_s) for id in asked))
        self.replies.update(zip(asked, replies, strict=True))
        return [reply for reply in replies if not reply.code]

    def renew(self) -> None:
        """Start the time limit again, for the next page of a long read."""
        self._began = self._clock.monotonic()

    def coverage(self, since: int, until: int) -> Coverage:
        """Return which nodes have answered completely for the period from `since` to `until`.

        A gap that was refilled from the broker is ignored, unless a question needed events that the
        broker does not retain.
        """
        replies = self.replies
        if not self.needs_unretained:
            replies = {id: without_refilled_gaps(reply) for id, reply in replies.items()}
        return coverage_of(self._members, replies, max(since, self.floor), until)

    def restarts(self) -> dict[str, int]:
        """Return for each node a time, in microseconds, before which no turn of it still runs.

        That is its last start after a kill or, if it is silent, the end of its session."""
        kills = (writer.KILLED, custody_handover.KILLED)
        left = {one.id: one.left for one in self._members if one.left is not None}
        return left | {
            id: max((micros(gap.until) for gap in reply.gaps if gap.reason in kills), default=0)
            for id, reply in self.replies.items()
            if reply.code != "no_answer"
        }

    def missing(self, coverage: Coverage) -> tuple[Missing, ...]:
        """Return the nodes that did not answer.

        One that answered but reported a gap is not among them.
        """
        kept = self.days * DAY
        ends = {one.id: moment(one.left + kept) for one in self._members if one.left is not None}
        nodes = (one for one in coverage.nodes if not one.answered)
        return tuple(Missing(one.id, one.error, ends.get(one.id)) for one in nodes)

    async def _ask(self, node: str, question: Question, within_s: float) -> Reply:
        late = f"within the budget of {BUDGET_S:.0f} s"
        try:
            if node == self._node_id:
                async with asyncio.timeout(within_s):
                    return await self._local.answer(question)
            async with asyncio.timeout(within_s + 0.05):
                return _decoded(await self._send(node, msgspec.json.encode(question), within_s))
        except TimeoutError:
            if node == self._node_id:
                return _missing("read_failed", f"its own read did not end {late}")
            return _missing("no_answer", f"no answer {late}")
        except NoReply as silence:
            if silence.reason == "timed_out":
                return _missing("no_answer", f"no answer {late}")
            if silence.reason == "nobody_listens":
                return _missing("no_answer", "no answer: it is down, or its version has no history")
            return _missing("no_answer", f"no answer, because the broker failed: {silence}")


def _decoded(body: bytes) -> Reply:
    try:
        if (version := msgspec.json.decode(body, type=Versioned).version) != VERSION:
            return _missing("version", f"it speaks history version {version}, not {VERSION}")
        return msgspec.json.decode(body, type=Reply)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return _missing("unreadable", "its reply is unreadable")


def _missing(code: Reason, error: str) -> Reply:
    return Reply(version=VERSION, code=code, error=error)
