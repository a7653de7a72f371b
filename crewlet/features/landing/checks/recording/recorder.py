"""Records where filed items and questions come from, and who writes in those conversations.

Before a merge, the node looks for objections wherever the work came from. Only the node that runs a
seat sees its turns and messages, so it stores them here: an `Origin` when a turn files an item or
asks a colleague, and an `Act` when a person writes. An item counts as the conversation
`TRACKER:KEY`, and a task outside any conversation as one of its own.

A conversation gets an `ActLog` only when it needs one: a turn there has a checkout, work
descends from it, a task is delayed in it, a person sets `automerge` there, or a person acts on one
of its turns. The seat's node remembers which conversations have a row, so a message in any other
costs no call to the store.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from actors.delivery import Defer
from actors.fleet.lease import Fence
from crewlet.agents.conversation.origins import origin_of
from crewlet.agents.turn_workspace import open_workspace
from crewlet.agents.workspaces.service import conversation_of
from crewlet.broker.coordination.store import Entry, Watch
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.broker.queue.decode import conversation_identity, event_of
from crewlet.errors import StoreUnavailable
from crewlet.events import Event
from crewlet.events.bodies.tasks import sent_at_of
from crewlet.events.ids import is_named
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import NEVER, Landing
from crewlet.features.landing.checks.recording import tasks
from crewlet.features.landing.checks.recording.messages import acts_in, person_named
from crewlet.features.landing.checks.storage.acts import (
    IN_CONVERSATIONS,
    ON_ITEMS,
    ORIGINS,
    ActLog,
    Origin,
    conversation_key,
    key_of,
    was_asked,
)
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import conversation_in, event_of_log, log_of_event, node_context
from crewlet.turns.contract.turn import Note, Outcome, Suspend, Turn
from crewlet.turns.hooks import Call
from crewlet.turns.inquiries.rules import reply_id, request_id
from crewlet.turns.notes.inbox import is_told, outcome_event_id
from crewlet.turns.pending import PendingTurn

DEFER_S: Final = 2.0
"""How long messages are deferred if their acts cannot be stored."""


@dataclass
class RunningTurn:
    """A turn that runs on this node.

    - `landing` is that of the branch in its checkout, if it has one.
    - `consent` is what people had said about that branch when the turn began.
    - `origin` is set when the turn first files an item, asks a colleague or is suspended.
    - `has_filed`: that origin is already stored for the items that the turn files.
    """

    turn: Turn
    landing: Landing | None = None
    consent: Consent | None = None
    origin: Origin | None = None
    has_filed: bool = False


@dataclass
class _Seat:
    """What this node remembers of a seat's conversations, while it holds the lease `fence`.

    `in_memory` has the acts of the latest messages in conversations without a row. They are stored
    if the conversation gets one, as when the turn on those messages files an item.
    """

    fence: Fence | None
    in_memory: dict[str, list[Act]] = field(default_factory=dict)


class Recorder:
    """Stores origins and acts. Methods raise StoreUnavailable.

    `running` has this node's turns, by id. `write_count` counts this node's writes of acts, so that
    a caller can tell cheaply whether anything has changed.
    """

    def __init__(self, host: Host) -> None:
        self.running: dict[str, RunningTurn] = {}
        self.write_count = 0
        self.listeners: list[Callable[[str], None]] = []
        """Each is called with the stored key of a row whose acts this node has changed."""
        self._host = host
        self._seats: dict[str, _Seat] = {}
        self._keys_with_row: set[str] = set()
        """The store keys of the conversations that have an `ActLog`."""
        self._watch: Watch | None = None
        self._watching = asyncio.Lock()

    async def stop(self) -> None:
        if self._watch is not None:
            await self._watch.close()

    # -- messages -----------------------------------------------------------------------

    async def record_messages(self, work: PendingTurn) -> Defer | None:
        """Store the acts of arriving messages, or defer the messages if the store is down.

        It must run before the hooks that remove a person's answer to a request from the messages.
        It returns None to let the turn go on.
        """
        handle = work.seat.handle
        by_conversation = defaultdict(list)
        for event in map(event_of, work.messages):
            by_conversation[conversation_identity(event)].append(event)
        try:
            # A task outside any conversation counts as one itself. Its text orders the work and
            # is no objection, so only its `automerge` is stored.
            for event in by_conversation.pop("", ()):
                acts = acts_in(event, handle, self._host.company())
                if automerges := [one for one in acts if one.effect == "automerge"]:
                    await self.record(handle, log_of_event(event.id), *automerges)
            for conversation, events in by_conversation.items():
                if not conversation.startswith(f"{TRACKER}:"):  # an item has its own history
                    await self._store_or_remember(
                        handle, conversation, events, work.partition.fence
                    )
        except UnreadableRow:
            return None  # before a merge, the damaged row makes the node ask a person
        except StoreUnavailable as error:
            return Defer(f"a person's words could not be recorded: {error}", DEFER_S)
        return None

    async def _store_or_remember(
        self, handle: str, conversation: str, events: Sequence[Event], fence: Fence | None
    ) -> None:
        """Store the acts of these messages if the conversation needs a row, else remember them."""
        company = self._host.company()
        acts = [one for event in events for one in acts_in(event, handle, company)]
        # An approval counts only for the request that it answers, and not for the conversation.
        acts = [one for one in acts if one.effect != "yes"]
        seat = await self._seat(handle, fence)
        key = conversation_key(handle, conversation)
        delays = [(sent_at, one.timestamp) for one in events if (sent_at := sent_at_of(one))]

        def added(row: ActLog) -> ActLog:
            row = row.adding(*acts)
            for sent_at, due_at in delays:
                row = row.before_delayed(sent_at, due_at)
            return row

        if delays or any(one.effect == "automerge" for one in acts):
            await self._change(handle, conversation, added)
        elif acts and key in self._keys_with_row:
            await self._add_if_row_exists(seat, key, acts)
        if acts and key not in self._keys_with_row:
            # So that the dict stays in order of use, the oldest first.
            seat.in_memory.pop(key, None)
            seat.in_memory[key] = acts
            if len(seat.in_memory) > tasks.MAX_TASKS:
                del seat.in_memory[next(iter(seat.in_memory))]

    async def _seat(self, handle: str, fence: Fence | None) -> _Seat:
        store = self._host.store
        async with self._watching:
            if self._watch is None:
                prefix = IN_CONVERSATIONS.stored_key()
                self._watch = await store.watch(
                    IN_CONVERSATIONS.bucket, prefix, self._on_row_changed
                )
        seat = self._seats.get(handle)
        if seat is None or seat.fence != fence:  # another node may have had the seat meanwhile
            self._keys_with_row.update(await IN_CONVERSATIONS.keys(store, f"{handle}."))
            seat = self._seats[handle] = _Seat(fence)
        return seat

    def _on_row_changed(self, entry: Entry) -> None:
        """Note a new or an erased row. Any node makes one when it delays a task."""
        if key := IN_CONVERSATIONS.key_in(entry.key):
            if entry.gone:
                self._keys_with_row.discard(key)
            else:
                self._keys_with_row.add(key)

    async def _add_if_row_exists(self, seat: _Seat, key: str, acts: Sequence[Act]) -> None:
        """Add these acts and those in memory to the conversation's row, but create no row."""
        acts = [*seat.in_memory.get(key, ()), *acts]

        def added(row: ActLog | None) -> ActLog | None:
            return row and row.adding(*acts)

        changed = await IN_CONVERSATIONS.change(self._host.store, key, added, None)
        self._announce(IN_CONVERSATIONS.stored_key(key))
        if changed.value is None:  # the sweep of old rows has erased it
            self._keys_with_row.discard(key)
        else:
            seat.in_memory.pop(key, None)

    async def before_delay(self, handle: str, task: Event) -> None:
        """Give a delayed task's conversation a row, for what people write until the task is due."""
        if self._host.company().has_merges and (conversation := conversation_identity(task)):
            sent_at = sent_at_of(task) or task.timestamp

            def until_due(row: ActLog) -> ActLog:
                return replace(row, began=min(row.began, sent_at), at=max(row.at, task.timestamp))

            with suppress(UnreadableRow):  # a damaged row makes the node ask before a merge
                await self._change(handle, conversation, until_due)

    async def before_checkout(self, handle: str, conversation: str) -> None:
        """Give a chat a row when one of its turns gets a checkout, unless it has one."""
        is_known = conversation_key(handle, conversation) in self._keys_with_row
        if not (is_known or conversation.startswith(f"{TRACKER}:")):
            with suppress(UnreadableRow):  # a damaged row makes the node ask before a merge
                await self._change(handle, conversation, lambda row: row)

    def has_act_log(self, handle: str, conversation: str) -> bool:
        """Whether the conversation may have an `ActLog`. It is True if this node cannot tell."""
        seat = self._seats.get(handle)
        return seat is None or conversation_key(handle, conversation) in self._keys_with_row

    # -- acts ---------------------------------------------------------------------------

    async def record(self, handle: str, conversation: str, *acts: Act) -> None:
        """Store acts in a conversation. Unless it is an item's, call this on the seat's node."""
        kind, _, key = conversation.partition(":")
        if kind != TRACKER:
            await self._change(handle, conversation, lambda row: row.adding(*acts))
        elif item := await read_item(self._host.state_logs, key):
            await self.record_on_item(item.id, *acts)

    async def record_on_item(self, item_id: str, *acts: Act) -> None:
        def added(row: ActLog) -> ActLog:
            return replace(row.adding(*acts), at=self._host.clock.now())

        await ON_ITEMS.change(self._host.store, key_of(item_id), added, ActLog())
        self._announce(ON_ITEMS.stored_key(key_of(item_id)))

    def _announce(self, stored_key: str) -> None:
        self.write_count += 1
        for listener in self.listeners:
            listener(stored_key)

    async def _change(
        self, handle: str, conversation: str, change: Callable[[ActLog], ActLog]
    ) -> None:
        """Change or create a conversation's row, and add the acts that were only in memory."""
        key = conversation_key(handle, conversation)
        seat = self._seats.get(handle)
        in_memory = seat.in_memory.get(key, []) if seat else []

        def changed(row: ActLog) -> ActLog:
            row = change(row.adding(*in_memory))
            return replace(row, at=max(row.at, self._host.clock.now()))

        new = ActLog(began=self._host.clock.now())
        await IN_CONVERSATIONS.change(self._host.store, key, changed, new)
        self._announce(IN_CONVERSATIONS.stored_key(key))
        self._keys_with_row.add(key)
        if seat is not None:
            seat.in_memory.pop(key, None)

    # -- turns --------------------------------------------------------------------------

    async def wrap(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Run the turn, and keep it in `running` for `before_filing` and `before_asking`."""
        running = self.running[turn.turn_id] = RunningTurn(turn)
        try:
            await self._record_restored_notes(turn)
            outcome = await call(turn)
            if isinstance(outcome, Suspend):  # its task stays open, and may yet file or ask
                with suppress(StoreUnavailable):  # an error here would run the handler again
                    await self._open_task(running)
            return outcome
        finally:
            if self.running.get(turn.turn_id) is running:
                del self.running[turn.turn_id]

    async def _record_restored_notes(self, turn: Turn) -> None:
        """Store acts for the unread notes of a repeated turn.

        A person's note to a turn survives a crash, but the node may have died before it stored the
        note's act.
        """
        for note in _unread_notes(turn) if turn.attempt > 1 else ():
            by = person_named(self._host.company(), note.by)
            act = Act(
                effect="words",
                by=by,
                at=note.sent_at,
                operation="seat.tell",
                event_id=outcome_event_id(note),
            )
            await self.record(turn.seat.handle, await self.conversation_for(turn), act)

    def unread_note(self, event_id: str) -> str:
        """Return the text of a note whose event is not recorded yet, or ''."""
        notes = (note for one in self.running.values() for note in _unread_notes(one.turn))
        return next((note.text for note in notes if outcome_event_id(note) == event_id), "")

    async def conversation_for(self, turn: Turn) -> str:
        """Return the name of the turn's conversation, or of its task if it has no conversation.

        All turns that work on one task get the same name.
        """
        if conversation_in(turn) or open_workspace(turn) is not None:
            return conversation_of(turn)
        return (await origin_of(self._host.store, turn)).conversation

    async def task_time(self, turn: Turn) -> datetime | None:
        """Return when the turn's work was ordered in its conversation, or None if that is unknown.

        tasks.py says which message that is. This also drops ended tasks from the stored row.
        """
        handle, conversation = turn.seat.handle, conversation_in(turn)
        row = None
        if self.has_act_log(handle, conversation) and not conversation.startswith(f"{TRACKER}:"):
            with suppress(UnreadableRow):
                key = conversation_key(handle, conversation)
                row = await IN_CONVERSATIONS.get(self._host.store, key)
        known = row.tasks if row else ()
        still_open = await tasks.open_among(self._host, turn, known)
        if len(still_open) < len(known):
            await self._change(handle, conversation, lambda row: replace(row, tasks=still_open))
        return tasks.time_of(turn, still_open)

    async def before_filing(self, turn: Turn) -> None:
        """Store the turn's origin, before it first files or changes an item."""
        running = self.running.get(turn.turn_id)
        if running is not None and not running.has_filed:
            origin = await self._open_task(running)
            await ORIGINS.put(self._host.store, key_of(turn.turn_id), origin, check=False)
            running.has_filed = True

    async def before_asking(self, turn_id: str, channel: str) -> None:
        """Store the turn's origin for the task that its question gives a colleague.

        Outside a conversation, a handler without a model gets the colleague's reply as a new task.
        So the origin is stored for the reply too.
        """
        if (running := self.running.get(turn_id)) is None:
            return
        origin = await self._open_task(running, channel)
        messages = [request_id(channel)]
        if not conversation_in(running.turn):
            messages.append(reply_id(channel))
        for id in messages:
            await ORIGINS.put(self._host.store, key_of(log_of_event(id)), origin, check=False)

    async def _open_task(self, running: RunningTurn, *channels: str) -> Origin:
        """Return the turn's origin, and note in its conversation that its work is still open.

        That gives the conversation a row, so later messages there are stored as acts. `channels`
        are the ids of the turn's new questions to colleagues.
        """
        turn = running.turn
        origin = running.origin = running.origin or await self._origin_of(running)
        if event_of_log(origin.conversation) or origin.conversation.startswith(f"{TRACKER}:"):
            return origin  # a lone task gets no later messages, and an item has its own history

        def opened(row: ActLog) -> ActLog:
            return replace(row, tasks=tasks.adding(row.tasks, turn.turn_id, origin.since, channels))

        with suppress(UnreadableRow):
            await self._change(origin.seat, origin.conversation, opened)
        return origin

    async def _origin_of(self, running: RunningTurn) -> Origin:
        """Describe the turn. If `since` stays NEVER, each message in its conversation counts."""
        turn = running.turn
        since = NEVER
        if running.landing is not None and running.landing.chat == conversation_in(turn):
            since = running.landing.ordered_at
        elif conversation_in(turn):
            since = await self.task_time(turn) or NEVER
        return Origin(
            seat=turn.seat.handle,
            conversation=await self.conversation_for(turn),
            at=self._host.clock.now(),
            since=since,
            was_asked=was_asked(turn.seat.handle, turn.delegation_chain),
            messages=tuple(one.id for one in turn.events if is_named(one.id)),
        )


def consent_at_start(host: Host, turn: Turn) -> Consent:
    """Return the objections and `automerge` that the turn's branch had when the turn began."""
    recorder = host.find(Recorder)
    running = recorder.running.get(turn.turn_id) if recorder else None
    return (running and running.consent) or Consent()


def _unread_notes(turn: Turn) -> list[Note]:
    context = node_context(turn)
    notes = context and context.note_queue
    return [*filter(is_told, notes.unread)] if notes else []
