"""`ConversationLog` records what a seat was told, said and did in one conversation.

Each message and tool call is stored before the turn goes on. So a turn that is run again continues
from the log, later turns remember it, and people can read it.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime
from typing import Literal

from msgspec import structs

from actors.fleet.lease import Fenced
from crewlet.agents.conversation.log_store import StoredLog
from crewlet.agents.conversation.memory.carry_over import next_start
from crewlet.agents.conversation.memory.log_state import (
    DRAFT,
    REFUSED,
    LogState,
    shows_acceptance,
    summaries_text,
    without_ids,
    writes_text,
)
from crewlet.agents.conversation.memory.retries import earlier_writes
from crewlet.agents.conversation.rows import End, Events, Message, Note, Replaced, Row, Said, Start
from crewlet.agents.models.reply import Call, ErrorKind
from crewlet.errors import StoreUnavailable

type HasCancelled = Callable[[Sequence[str], datetime], Awaitable[bool]]


class ConversationLog:
    """The log as one turn sees it. Without a store it is kept in memory.

    A method that writes returns when its row is stored. It raises Fenced if the node has lost the
    seat, and StoreUnavailable in an outage. That error is kept in `failure`, and every later write
    raises it again, because the state in memory may then differ from the stored one.

    `for_model` is true if a model reads the log, and not only a handler's own code.

    `accepted` is called before each write that shows that a model has begun to work on the turn,
    such as its first answer.
    """

    def __init__(
        self, *, for_model: bool = False, accepted: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        self._for_model = for_model
        self._accepted = accepted
        self.state = LogState()
        self.failure: Fenced | StoreUnavailable | None = None
        self._store: StoredLog | None = None
        self._memory_id = secrets.token_hex(12)
        self._drafting_depth = 0  # the number of open `drafting` blocks
        self._last = 0
        self._start = 0
        self._staged: list[Row] = []
        self._lock = asyncio.Lock()

    @property
    def id(self) -> str:
        return self._memory_id if self._store is None else self._store.log_id

    @property
    def last(self) -> int:
        """The position of the last row."""
        return self._last

    @property
    def start(self) -> int:
        """The position of this turn's first row."""
        return self._start

    @property
    def messages(self) -> list[Message]:
        """The conversation for a model, without the system message.

        A result directly follows its call. Messages that arrive while a call is open appear after
        the last result.
        """
        return list(self.state.messages)

    @property
    def event_ids(self) -> Sequence[str]:
        """The events of this turn, in all its attempts."""
        return self.state.event_ids

    @property
    def turn_index(self) -> int:
        """The index in `messages` of this turn's first message."""
        return self.state.turn_index

    @property
    def answer(self) -> str | None:
        """The answer, if this turn or an earlier attempt of it has given one."""
        return self.state.draft if self.state.end is None else self.state.answer

    @property
    def rounds(self) -> int:
        """The number of the model's messages in this turn, in all its attempts."""
        return self.state.rounds

    def open_calls(self) -> tuple[Call, ...]:
        """The calls of the model's last message that have no result yet, in order."""
        return tuple(one.call for one in self.state.open_calls)

    def summary(self) -> str:
        """The earlier turns and this turn's writes, for a reader that lacks the messages."""
        writes = self.writes_text()
        current = f"# This turn, before it was interrupted\n{writes}" if writes else ""
        return "\n\n".join(filter(None, [summaries_text(self.state.earlier), current]))

    def writes_text(self) -> str:
        """This turn's writing calls and their outcomes; empty if it has made none."""
        return writes_text(self.state.writes.values())

    def note(self, key: str) -> str:
        """The text of a note, or empty."""
        return self.state.notes.get(key, "")

    async def set_note(self, key: str, text: str) -> None:
        """Keep a small value for later attempts and later turns of this conversation."""
        if self.note(key) != text:
            await self.write(Note(key=key, text=text))

    async def append(self, message: Message, *, with_next: bool = False) -> None:
        """Append a message. The result of a call that is not open is ignored.

        With `with_next` it is only staged: the caller writes or flushes before it acts."""
        if message.get("role") != "tool" or self.state.open_call(message.get("tool_call_id")):
            await (self.stage if with_next else self.write)(Said(message=message))

    async def replace(self, count: int, messages: Sequence[Message]) -> None:
        """Put `messages` in the place of the first `count` messages."""
        await self.write(Replaced(count=count, messages=tuple(messages)))

    async def refused(self, kind: ErrorKind | Literal["blocked"]) -> None:
        """Note that a request failed, so that later turns do not repeat what may have caused it.

        `blocked` is for a guardrail, which may object to any text of the turn."""
        # The first three kinds of failure are not caused by the conversation's text.
        if kind not in ("outage", "setup", "broken", self.state.refused):
            await self.write(Note(key=REFUSED, text=kind))

    async def end(
        self,
        answer: str | None,
        work: str = "",
        verdict: str = "",
        *,
        failed: bool = False,
        short_work: str = "",
    ) -> None:
        """End the turn, unless it has ended. `answer` is None if it was stopped or abandoned."""
        if self.state.end is not None:
            return
        if not self._drafting_depth:
            end = End(
                answer=answer, work=work, verdict=verdict, work_failed=failed, short_work=short_work
            )
            await self.write(end)
        elif answer is not None and answer != self.state.draft:
            await self.write(Note(key=DRAFT, text=answer))

    @contextmanager
    def drafting(self) -> Iterator[None]:
        """Keep the turn open during the block, because its answer may still be sent back.

        Meanwhile `end` only notes the answer as a draft, and a further message withdraws that.
        """
        self._drafting_depth += 1
        try:
            yield
        finally:
            self._drafting_depth -= 1

    async def open(
        self,
        store: StoredLog | None,
        turn_id: str,
        event_ids: Sequence[str],
        now: datetime,
        first: Callable[[], Awaitable[Start]] | None = None,
        start_row: Callable[[LogState, datetime], Start] = next_start,
        has_cancelled: HasCancelled | None = None,
        sent: Mapping[str, datetime] | None = None,
    ) -> None:
        """Read the log. Unless these events continue its current turn, start a new one.

        The new `start` row is stored together with the next row.

        - `first`: returns the first row of a new log.
        - `start_row`: builds the row that starts the next turn.
        - `has_cancelled`: takes event ids and the time at which their turn began, and tells whether
          one of those events is a cancelled task.
        - `sent`: when each task with an id was sent. It tells a new task from an old one with that
          id.
        """
        self._store = store
        if store is not None:
            with self.guarded():
                for position, row in await store.read():
                    self._apply(position, row)
                self._last = store.last
        if self.state.start is None and first is not None:
            with self.guarded():
                await self.stage(await first())
        state = self.state
        if reused := state.reused(sent or {}):  # a new task has the id of an old one
            return await self.stage(without_ids(start_row(state, now), reused))
        continues = state.continues(turn_id, event_ids)
        # No model has accepted or refused a request of the current turn yet.
        is_unread = self._for_model and not (state.is_accepted or state.refused)
        other_event_ids = [id for id in state.event_ids if id not in event_ids]
        if (continues or is_unread) and await self._has_cancelled_task(
            other_event_ids, has_cancelled
        ):
            # The current turn has a cancelled task. If no model has read that turn, its own start
            # row is repeated, which takes the task's text out of the conversation.
            await self.stage(state.start if is_unread and state.start else start_row(state, now))
        elif not continues:
            await self.stage(start_row(state, now))
        return None

    async def with_earlier_writes(self, row: Events, sent: Mapping[str, datetime]) -> Events:
        """Return the row with the writes that earlier attempts at its events have made.

        `sent` is as in `open`.
        """
        if self._store is None or not self.state.earlier:
            return row
        with self.guarded():
            attempts = await self._store.attempts({row.turn_id, *row.ids})
        writes = earlier_writes(row, attempts, sent)
        lacking = (one for one in writes if one.position not in self.state.writes)
        return structs.replace(row, writes=tuple(lacking))

    async def _has_cancelled_task(
        self, event_ids: Sequence[str], has_cancelled: HasCancelled | None
    ) -> bool:
        """Whether the current turn is unfinished, and one of the events is a cancelled task."""
        start = self.state.start
        if start is None or self.state.end is not None or has_cancelled is None:
            return False
        with self.guarded():
            return await has_cancelled(event_ids, start.at)

    @contextmanager
    def guarded(self) -> Iterator[None]:
        """Raise an earlier failure, and keep a new one of the store that occurs in the block."""
        if self.failure is not None:
            raise self.failure
        try:
            yield
        except (Fenced, StoreUnavailable) as error:
            self.failure = error
            raise

    async def write(self, row: Row) -> int:
        """Append a row and return its position."""
        return await self._write_shielded((row,))

    async def flush(self) -> None:
        """Store the staged rows, if there are any."""
        if self._staged:
            await self._write_shielded(())

    async def _write_shielded(self, rows: tuple[Row, ...]) -> int:
        # Write in a task that the caller's cancellation does not reach. A cancelled write might
        # still be stored, and the positions in memory would then be wrong.
        writing = asyncio.create_task(self._write(rows))
        # If the caller is cancelled, the error is kept in `failure` and asyncio need not log it.
        writing.add_done_callback(lambda task: task.cancelled() or task.exception())
        await asyncio.wait({writing})
        return writing.result()

    async def stage(self, row: Row) -> None:
        """Append a row in memory. The next write, or `flush`, stores it."""
        async with self._lock:
            with self.guarded():
                self._staged.append(row)
            self._last += 1
            self._apply(self._last, row)

    async def _write(self, rows: tuple[Row, ...]) -> int:
        async with self._lock:
            with self.guarded():
                if self._accepted and any(map(shows_acceptance, (*self._staged, *rows))):
                    await self._accepted()
                if self._store is not None and (self._staged or rows):
                    await self._store.append(*self._staged, *rows)
            self._staged.clear()
            for row in rows:
                self._last += 1
                self._apply(self._last, row)
            return self._last

    def _apply(self, position: int, row: Row) -> None:
        self.state.apply(position, row)
        if isinstance(row, Start):
            self._start = position
