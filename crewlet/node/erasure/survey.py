"""Finds the messages, turns and questions of a conversation, and what it has published.

It searches the broker's events and rows, because they name all turns, even those of a node that is
off. The `Index` says which of them to read. Each erasure follows a shared `Search` with its own
`Survey`.

Work for a colleague belongs to the conversation too. If Ada's chat makes the lead ask Dev, then
Dev's turn is found as well: its `root` field names the chat.

Each find is a `Part` in the erasure's `Scope`: a kind, a seat's handle and an id. A message has the
kind `open` if it was unfinished when it was found.
"""

from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Any, Final

from crewlet import topics
from crewlet.broker.coordination.table import Row
from crewlet.broker.dead_letter_reads import letters_after
from crewlet.broker.erasing import SupportsErasure
from crewlet.broker.port import DeadLetter
from crewlet.common.task_status import Kept
from crewlet.common.wording import counted
from crewlet.events import encode, types
from crewlet.events.bodies import LessonChanged
from crewlet.events.ids import is_named
from crewlet.framework.domains.written_by import published_by
from crewlet.framework.erasure import TableIndex, parts_of_question
from crewlet.node import timer_rows
from crewlet.node.erasure.host import ErasureHost
from crewlet.node.erasure.index import OnPage
from crewlet.node.erasure.pace import cooperatively
from crewlet.node.erasure.work import Work, WorkRows
from crewlet.node.tasks.open_work import messages_in
from crewlet.storage.event_store.scope import Mentions, Part, Scope, lesson_part, mentions_in
from crewlet.turns.context import log_of_event
from crewlet.turns.runs.state_machine import Run
from crewlet.turns.runs.store import ROWS as RUNS

type _Events = dict[int, Mentions | None]
"""The events that were read, by position; None for one that is gone."""


def serves(scope: Scope, seat: str, message: Mentions) -> bool:
    """Whether a message for the seat is in the conversation, or continues its work."""
    is_own = scope.is_own(seat, message.conversation) or scope.is_root(message.root)
    return is_own or message.of_turn in scope.turns or message.channel_id in scope.questions


def has_run(scope: Scope, run: Run) -> bool:
    """Whether a turn of the erased conversation has opened this long run."""
    origin = run.origin
    is_own = scope.is_own(run.handle, origin.conversation_identity) or scope.is_root(origin.root)
    return is_own or origin.turn_id in scope.turns


async def _names_in_run(row: Row[Run]) -> Iterable[str]:
    origin = row.value.origin
    return origin.conversation_identity, origin.root.partition("/")[2], origin.turn_id


RUNS_BY_ORIGIN: Final = TableIndex("origins", RUNS, _names_in_run)
"""A listing of the runs would read a tombstone for each run and wait of the last eight days."""


async def _waiting(host: ErasureHost, handle: str) -> AsyncIterator[Mentions]:
    async for message, _ in messages_in(host.tasks.broker, topics.inbox_of(handle)):
        if (mentions := mentions_in(message.body)) is not None:
            yield mentions


class Survey:
    """Adds to `scope` what it finds. Methods raise StoreUnavailable or a BrokerError.

    - `events` are the positions of the conversation's events in the broker.
    - `candidates` are the events that the index has named, by position; None for one that is gone.
    - `searched` counts the events and rows that were read for it.
    - `unknown` counts the tasks and questions that may be the conversation's, but do not say.
    - `pages` is set and read only by the leader: `Progress.pages` at the last full search.
    """

    def __init__(self, host: ErasureHost, scope: Scope) -> None:
        self.scope = scope
        self.events: list[int] = []
        self.searched = 0
        self.pages: tuple[str, ...] = ()
        self.candidates: _Events = {}
        self.unknown = 0
        self.work = WorkRows(host.tasks.store)
        self._host = host
        self._posts: dict[str, None] = {}

    @property
    def is_partial(self) -> bool:
        return bool(self.unknown or self.scope.of("unreadable"))

    async def find_waiting(self) -> None:
        """Find the conversation's logs, and its delayed, waiting and failed tasks.

        Call it at the moment when the erasure is asked for. A task that is sent later begins a new
        conversation, and must stay.
        """
        scope = self.scope
        agents = [seat.handle for seat in self._host.tasks.company().agents()]
        # The conversation of an item has no handle, because any seat may have worked in it.
        for handle in [scope.handle] if scope.handle else agents:
            scope.add(Part("log", handle, scope.conversation))
            # A task moves from its timer to the inbox, and from there to the dead letters. Reading
            # in that order misses none that moves meanwhile.
            for timer in await timer_rows.ROWS.values(self._host.tasks.store, f"due.{handle}."):
                self._add_if_own(handle, mentions_in(encode(timer.event)))
            async for message in _waiting(self._host, handle):
                self._add_if_own(handle, message)
        async for letter, message in self._letters():
            self._add_if_own(topics.handle_of(letter.mailbox.topic) or "", message)

    def _add_if_own(self, handle: str, message: Mentions | None) -> None:
        if message is not None and serves(self.scope, handle, message):
            self._add_messages(handle, message.conversation, [message.id], is_open=True)

    def add_runs(self, runs: Iterable[Run]) -> None:
        for run in (one for one in runs if has_run(self.scope, one)):
            origin = run.origin
            self.scope.add(Part("turn", run.handle, origin.turn_id))
            self._add_messages(
                run.handle, origin.conversation_identity, origin.triggers, is_open=not run.told
            )

    async def add_events(self) -> None:
        """Add what the candidates name, in the order in which they were stored."""
        events = cooperatively(sorted(self.candidates.items()))
        self.events = [at async for at, one in events if one is not None and self._collect(one)]

    def add_work(self, found: Sequence[Work]) -> None:
        """Add the conversation's part of this work. Call it after `add_events`."""
        scope = self.scope
        for work in found:
            if work.root and scope.is_root(work.root):
                # A colleague's turn is outside the conversation, and so has a log of its own.
                handle, _, conversation = work.root.partition("/")
                conversation = conversation if handle == work.handle else ""
                scope.add(Part("turn", work.handle, work.turn_id))
                self._add_messages(work.handle, conversation, [work.message], is_open=False)
            elif work.root and is_named(work.message):  # another conversation has reused the id
                scope.forget_message(work.handle, work.message)
        seats = scope.seats
        unknown = (one for one in found if one.root is None)
        suspects = {one.message for one in unknown if one.is_question or one.handle in seats}
        self.unknown = len(suspects - scope.messages)

    def _collect(self, event: Mentions) -> bool:
        """Add to the scope what the event names, and return whether it is the conversation's."""
        scope = self.scope
        if event.type in (types.AGENT_TURN_STARTED, types.AGENT_TURN_COMPLETED):
            self._collect_turn(event)
        if not scope.covers(event):
            return False
        if event.type == types.A2A_CHANNEL_OPENED:
            scope.add(*parts_of_question(event.channel_id, event.seat, event.target))
        if event.type == LessonChanged.TYPE and event.state == "active":
            scope.add(*map(lesson_part, event.lesson_ids))
        if event.reply_id:  # a task that has answered a run's question, and so had no turn
            scope.add(Part("message", event.seat, event.reply_id))
        if event.url:
            self._posts[event.url] = None
        return True

    def _collect_turn(self, event: Mentions) -> None:
        """Add the turn whose start or end this event records, if it is the conversation's."""
        scope = self.scope
        # An id that a sender has chosen proves nothing, because another conversation may reuse it.
        unnamed = (id for id in event.triggers if not is_named(id))
        is_own = scope.is_own(event.seat, event.conversation) or scope.is_root(event.root)
        if is_own or event.turn_id in scope.turns or not scope.messages.isdisjoint(unnamed):
            seat = event.seat
            scope.add(Part("turn", seat, event.turn_id), Part("trace", seat, event.trace_id))
            self._add_messages(seat, event.conversation, event.triggers, is_open=False)
        else:  # if another conversation has reused a task's id, that id's rows are no longer ours
            for id in scope.messages.intersection(event.triggers):
                scope.forget_message(event.seat, id)

    def _add_messages(
        self, seat: str, conversation: str, ids: Iterable[str], *, is_open: bool
    ) -> None:
        """Add these messages, and their logs if they are outside the conversation itself.

        A colleague's turn has no conversation, so its log is named after its message.
        """
        for id in ids:
            self.scope.add(Part("open" if is_open else "message", seat, id))
            if not self.scope.is_own(seat, conversation):
                self.scope.add(Part("log", seat, log_of_event(id)))

    async def letters(self) -> list[DeadLetter]:
        """Return the dead letters that must be erased."""
        return [
            letter
            async for letter, message in self._letters()
            if self.is_erased(topics.handle_of(letter.mailbox.topic) or "", message)
        ]

    def is_erased(self, handle: str, message: Mentions) -> bool:
        """Whether a waiting message must go.

        A task that was sent after the erasure began stays. A message that continues erased work,
        such as a colleague's reply or the notice of its dead letter, goes whenever it was sent.
        """
        is_task = message.type in (types.TASK_ASSIGNED, types.EXTERNAL_NOTIFICATION)
        is_new_work = is_task and not message.root
        predates_erasure = not is_new_work or message.id in self.scope.messages
        return predates_erasure and serves(self.scope, handle, message)

    async def _letters(self) -> AsyncIterator[tuple[DeadLetter, Mentions]]:
        async for letter in letters_after(self._host.tasks.broker):
            if (mentions := mentions_in(letter.body)) is not None:
                yield letter, mentions

    async def kept(self) -> list[Kept]:
        """List what the conversation has published, and what else an erasure cannot remove."""
        host = self._host
        kept = await published_by(host.state_logs, self.scope.turns)
        kept += [Kept(f"the post {url}") for url in self._posts]
        for eraser in host.erasers():
            kept += await eraser.kept(self.scope)
        kept += [Kept(f"the damaged log {key}") for _, key in self.scope.of("unreadable")]
        if self.unknown:
            what = f"the answers, steps or logs of {counted(self.unknown, 'task')}"
            kept.append(Kept(f"{what} whose conversation is not recorded, until they expire"))
        return kept


class Search:
    """Reads what all surveys need once, however many there are. It raises as `Survey` does."""

    def __init__(self, host: ErasureHost, broker: SupportsErasure) -> None:
        self._host = host
        self._broker = broker
        self._index = host.indexer.index()

    async def find(self, surveys: Sequence[Survey], on_page: OnPage | None = None) -> None:
        """Find each survey's turns, and their runs, questions and waiting messages."""
        host = self._host
        await self._catch_up(surveys, on_page)
        events: _Events = {}
        for survey in surveys:
            async with host.pace.step():
                await self._follow(survey, events, with_rows=True)
        scopes = [survey.scope for survey in surveys]
        for eraser in host.erasers():
            for scope, parts in zip(scopes, await eraser.find_together(scopes), strict=True):
                scope.add(*parts)
        seats = {handle for scope in scopes for handle in scope.seats}
        for handle in sorted(filter(None, {*seats, host.tasks.company().dead_letters_to})):
            async for message in _waiting(host, handle):
                for survey in (one for one in surveys if one.is_erased(handle, message)):
                    survey.scope.add(Part("open", handle, message.id))

    async def find_events(self, surveys: Sequence[Survey]) -> None:
        """Give each survey the events that were stored since its last search."""
        await self._catch_up(surveys, None)
        events: _Events = {}
        for survey in surveys:
            async with self._host.pace.step():
                await self._follow(survey, events, with_rows=False)

    async def _catch_up(self, surveys: Sequence[Survey], on_page: OnPage | None) -> None:
        before = self._index.read

        async def count() -> None:
            nonlocal before
            for survey in surveys:
                survey.searched += self._index.read - before
            before = self._index.read
            if on_page is not None:
                await on_page()

        await self._index.catch_up(count)
        await self._host.indexer.prune_if_due()

    async def _follow(self, survey: Survey, events: _Events, *, with_rows: bool) -> None:
        """Read what mentions the scope's names, until that adds no further name.

        The surveys of one search share `events`, because an event may name the lessons of them all.
        """
        scope, index = survey.scope, self._index
        known = 0
        while known < len(scope.names):
            known = len(scope.names)
            new = sorted(await index.events(scope.names) - survey.candidates.keys())
            unread = [at for at in new if at not in events]
            bodies = await self._broker.events_at(unread)
            events |= {at: mentions_in(bodies.get(at, b"")) async for at in cooperatively(unread)}
            survey.candidates |= {at: events[at] for at in new}
            survey.searched += len(new)
            if with_rows:
                await self._find_rows(scope, [RUNS_BY_ORIGIN])
                runs = await RUNS_BY_ORIGIN.rows_of(self._host.tasks.store, scope)
                survey.add_runs(row.value for row in runs)
            await survey.add_events()
            if with_rows:
                await self._find_rows(scope, index.tables)
                survey.add_work(await survey.work.read(scope))

    async def _find_rows(self, scope: Scope, tables: Iterable[TableIndex[Any]]) -> None:
        for one in tables:
            scope.rows[one.name] = await self._index.keys(one, {*one.names_of(scope)})
