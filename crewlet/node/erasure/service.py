"""Does this node's share of each erasure of a conversation.

An erasure is a stored row (`Progress`) that all nodes watch. It goes through three stages:

1. `running`: each node stops the conversation's turns, and then adds itself to the row's `quiet`.
   The leading node searches for more of the conversation (a `Survey`). Each find makes all nodes
   stop their work on that too. When a search that started after they all stopped has found nothing
   new, the leader deletes the conversation from the broker.
2. `waiting`: each node in the row's `pending` erases the conversation from its own files.
3. `done`: the stored ids are deleted, and the row expires a day later.

The log of another conversation may have a copy of an erased lesson, or share its storage with an
erased log. Such a log is rewritten (`logs.py`), and its seat is in the row's `held`. Meanwhile that
conversation is paused: its running turn ends as usual, and no new one starts.

The ids of the conversation's messages, turns and logs form its `Scope`. They are stored page by
page, apart from the row. `row.pages` names those pages, so it changes whenever more is found.
"""

from collections import deque
from collections.abc import Sequence
from datetime import datetime
from functools import partial
from typing import Final

import structlog
from msgspec import structs

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Defer, FreeDefer, FreeNak, Outcome, ReceivedMessage
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.transcript import key_of
from crewlet.broker.coordination.store import Entry, Watch
from crewlet.broker.erasing import DelaysEvents
from crewlet.common.chores import Chore, try_each
from crewlet.common.task_status import Kept
from crewlet.common.wording import argument
from crewlet.events import Event, encode
from crewlet.events.redaction import ERASED, without_text
from crewlet.node.erasure.host import ErasureHost
from crewlet.node.erasure.leader import Leader, LoadedErasure
from crewlet.node.erasure.open_erasure import OpenErasure
from crewlet.node.erasure.row import ERASURES, ROWS, ErasureStore, Progress
from crewlet.node.erasure.set_aside import SetAside
from crewlet.node.erasure.survey import has_run, serves
from crewlet.node.tasks.ending import HOST
from crewlet.storage.event_store.scope import Mentions, Scope, mentions_in
from crewlet.turns.pending import PendingTurn, StopRequest
from crewlet.turns.runs.state_machine import Run
from crewlet.turns.runs.store import ROWS as RUNS

STEP_RETRY_S: Final = 0.25
"""How often a node tries its next step, such as to see whether a stopped turn has ended."""

BEING_ERASED: Final = "it waits for an erasure"

SET_ASIDE_S: Final = 1.0
"""The delay before a message that waits for an erasure is delivered again. Each costs a write."""

REMEMBERED_ERASURES: Final = 100
"""For how many finished erasures the turn ids are remembered.

A message about such a turn may have been fetched before the erasure, and be handled after it.
"""

log = structlog.get_logger(__name__)


class Erasures:
    """Watches the stored erasures, and does this node's steps of each.

    It implements `ErasureGate`, through which the turn pipeline holds back an erased conversation's
    messages. `applied` counts the erasures that this node has applied to its files. `turns` is an
    ordered set of the turns that `hold` has let in and that have not ended; the pipeline fills it.
    """

    def __init__(self, host: ErasureHost, transcripts: Transcripts) -> None:
        self.host = host
        self.applied = 0
        self.turns: dict[PendingTurn, None] = {}
        self.chore = Chore("erasures", self._advance_all, self._every_s)
        self._transcripts = transcripts
        self._node = host.tasks.node_id
        self._store = ErasureStore(host.tasks.store)
        self._leader = Leader(host)
        self._open: dict[str, OpenErasure] = {}  # by `row.key`
        self._set_aside = SetAside()
        self._erased_turns: deque[set[str]] = deque(maxlen=REMEMBERED_ERASURES)
        self._watch: Watch | None = None

    async def start(self) -> None:
        """Watch the erasures. Call it before any seat runs, so that no turn reads erased text."""
        self._watch = await self.host.tasks.store.watch(
            ERASURES, ROWS.stored_key(), self._on_row_changed
        )

    async def stop(self) -> None:
        if self._watch is not None:
            await self._watch.close()

    def _on_row_changed(self, entry: Entry) -> None:
        """Note a changed erasure, or forget it if this node has nothing left to do in it."""
        if (stored := ROWS.if_readable(self.host.tasks.store, entry)) is None:
            return
        row = stored.value
        has_pages_to_delete = row.stage == "done" and row.pages
        if row.stage == "running" or self._node in row.pending or has_pages_to_delete:
            if (known := self._open.get(row.key)) is None or known.row.id != row.id:
                self._open[row.key] = OpenErasure(row)
            else:
                known.row = row
                known.is_withheld &= row.stage == "running"
            self.chore.wake.set()
        else:
            self._open.pop(row.key, None)
        if row.stage != "running":
            self._leader.forget(row.key)

    def _every_s(self) -> float | None:
        return STEP_RETRY_S if self._open else None

    # -- what waits for an erasure ------------------------------------------------------

    def hold(self, work: PendingTurn) -> Outcome | None:
        """Return the outcome for messages that must wait for an erasure, or None to run the turn.

        If an earlier message of the conversation is still set aside, later ones are postponed, so
        that the order is kept.
        """
        handle, messages = work.seat.handle, work.messages
        out_of_order = self._set_aside.take_back(handle, messages)
        blocker = self._blocking_erasure(handle, messages) if self._open else None
        if blocker is None and len(out_of_order) < len(messages):
            if out_of_order:
                work.postpone([one.id for one in out_of_order])
            self.host.pace.note_turn()
            return None
        if blocker is not None:
            blocker.delays.add(handle)
        if not is_leased(messages[0].delivery):
            return Defer(BEING_ERASED, STEP_RETRY_S)
        # If no other conversation of the seat could run either, the whole inbox waits. Otherwise
        # only these messages do. A `Free` outcome costs them no attempt.
        if blocker is not None and self._holds_all_turns(blocker, handle):
            return FreeDefer(BEING_ERASED, STEP_RETRY_S)
        self._set_aside.add(handle, messages, self.host.tasks.clock.monotonic())
        return FreeNak(BEING_ERASED, delay_s=SET_ASIDE_S)

    def has_refused_log(self, work: PendingTurn) -> bool:
        conversation = work.messages[0].conversation if work.messages else ""
        return self._transcripts.awaited_by(work.seat.handle, conversation) is not None

    def holding(self, handle: str, messages: Sequence[ReceivedMessage]) -> Progress | None:
        """Return the erasure that these messages of one conversation wait for, if any."""
        blocker = self._blocking_erasure(handle, messages)
        return None if blocker is None else blocker.row

    def delaying(self, handle: str) -> list[Progress]:
        """Return the unfinished erasures for which a message of the seat has had to wait."""
        return [one.row for one in self._unfinished() if handle in one.delays]

    def _blocking_erasure(
        self, handle: str, messages: Sequence[ReceivedMessage]
    ) -> OpenErasure | None:
        erasures = self._unfinished()
        mentioned = _mentions(messages) if erasures else []
        for one in erasures:
            if any(serves(one.scope, handle, message) for message in mentioned):
                return one
        # The conversation has tried to copy from a log that an erasure has frozen.
        if awaited := self._transcripts.awaited_by(handle, messages[0].conversation):
            for one in erasures:
                if awaited in _log_keys(one.scope):
                    return one
        for one in (one for one in erasures if handle in one.row.held):
            if self._holds_all_turns(one, handle):
                return one
            if any(one.rewrites_log_of(handle, message) for message in messages):
                return None if self._awaits_adoption(handle) else one
        return None

    def _holds_all_turns(self, erasure: OpenErasure, handle: str) -> bool:
        """Whether all the seat's turns must wait, because this node has not read the scope yet.

        Until then, as after a restart, it does not know which of the seat's logs are rewritten.
        """
        is_unprepared = erasure.row.stage == "running" and not erasure.is_withheld
        return handle in erasure.row.held and is_unprepared and not self._awaits_adoption(handle)

    def _awaits_adoption(self, handle: str) -> bool:
        """Whether an agent program in a rewritten log has outlasted a restart and has no turn.

        A new turn takes over such a program. So even a held conversation must let that turn in, and
        the erasure must wait for its end.
        """
        tasks = self.host.tasks
        return any(
            self._is_program_in_rewritten_log(run)
            and not tasks.turns.is_running(run.origin.turn_id)
            for run in tasks.runs.of(handle)
        )

    def _is_program_in_rewritten_log(self, run: Run) -> bool:
        """Whether the run is an unfinished agent program in a log that is rewritten, not erased."""
        erasures = self._unfinished()
        is_erased = any(has_run(one.scope, run) for one in erasures)
        is_rewritten = any(one.rewrites_log_of_run(run) for one in erasures)
        return bool(run.process) and not run.over and is_rewritten and not is_erased

    async def _awaits_program(self, row: Progress, alive: Sequence[str]) -> bool:
        """Whether an agent program may yet end its turn in a log that is written again.

        This reads the store, because a node that has restarted may not have the seat yet.
        """
        tasks = self.host.tasks
        held = [handle for handle in row.held if tasks.company().seat(handle)]
        runs = [run for handle in held for run in await RUNS.values(tasks.store, f"{handle}.")]
        programs = filter(self._is_program_in_rewritten_log, runs)
        return any(run.node in alive or _is_awaited(run, tasks.clock.now()) for run in programs)

    def has_erased(self, turn_completed: Event) -> bool:
        """Whether this finished turn is or is being erased, so that no lesson may be drawn."""
        if not (self._open or self._erased_turns):
            return False
        turn = mentions_in(encode(turn_completed))
        if turn is None:
            return False
        is_gone = any(turn.of_turn in turns for turns in self._erased_turns)
        return is_gone or any(scope.covers(turn) for scope in self._open_scopes())

    def _unfinished(self) -> list[OpenErasure]:
        return [one for one in self._open.values() if one.row.stage != "done"]

    def _open_scopes(self) -> list[Scope]:
        return [one.scope for one in self._unfinished()]

    # -- the stages ---------------------------------------------------------------------

    async def _advance_all(self) -> None:
        led: list[LoadedErasure] = []
        steps = [partial(self._advance, key, led) for key in self._open]
        await try_each([*steps, partial(self._lead, led)])

    async def _lead(self, led: Sequence[LoadedErasure]) -> None:
        running = (one.row for one in self._open.values() if one.row.stage == "running")
        await self._leader.advance(led, sum(row.leader == self._node for row in running))

    async def _advance(self, key: str, led: list[LoadedErasure]) -> None:
        """Do this node's next step in one erasure, or add it to `led` if that is the leader's."""
        if (erasure := self._open.get(key)) is None:
            return
        row = erasure.row
        if row.stage == "done":
            await self._store.tidy(row)
            return
        if erasure.pages != row.pages or erasure.scope.at != row.at:
            erasure.scope = await self._store.scope_of(row)
            erasure.pages = row.pages
            # A "reader" log has a copy of an erased lesson. A "moved" one shares an erased log's
            # storage.
            erasure.rewritten = set(erasure.scope.of("reader", "moved"))
        if row.stage == "waiting":
            async with self.host.pace.step():
                await self._erase_here(row, erasure.scope)
            return
        # The stage is `running`. A node stops its own work before it leads or takes over. It does
        # so in each round, because it may have restarted since the row listed it as quiet.
        is_quiet = self._stop_work(row, erasure)
        if is_quiet != (self._node in row.quiet):
            await self._store.change(row, partial(_with_quiet, self._node, is_quiet))
            return
        alive = await self.host.alive()
        if row.leader == self._node:
            are_quiet = set(alive) <= set(row.quiet)
            are_quiet = are_quiet and not await self._awaits_program(row, alive)
            led.append(LoadedErasure(row, erasure.scope, are_quiet))
        elif row.leader not in alive:
            await self._store.change(row, partial(structs.replace, leader=self._node))

    def _stop_work(self, row: Progress, erasure: OpenErasure) -> bool:
        """Stop this node's turns in the scope. Return whether nothing here can write any more.

        The turns of other conversations are not stopped. This waits for those that are held, and
        for those that have been handed one of the erased lessons or episodes.
        """
        scope = erasure.scope
        tasks = self.host.tasks
        # Another node may record the scope's unfinished ("open") messages as handled, so the ledger
        # must look for those rows in the store.
        for handle, message in scope.of("open"):
            tasks.ledger.expect(handle, [message])
        turns = [work for work in self.turns if _is_in_scope(scope, work)]
        for work in turns:
            work.stop(StopRequest(row.by or HOST, ERASED, voids_answer=True), tasks.turns)
        erasers_stopped = [eraser.stop_here(scope) for eraser in self.host.erasers()]
        erasure.is_withheld = True  # from here on, no turn is given an erased lesson or episode
        # Stop the background packing of these logs, which would write erased rows back.
        is_frozen = self._transcripts.freeze(_log_keys(scope))
        if turns or not all(erasers_stopped):
            return False
        if not scope.turns.isdisjoint(self.host.reflecting()):
            return False  # a reflection may still store a lesson from an erased turn
        if any(erasure.waits_for(work) for work in self.turns):
            return False
        # Only the seats that this node owns: its cached runs of other seats may be stale.
        own = (handle for handle in row.held if tasks.owner_of(handle) == self._node)
        if any(self._awaits_adoption(handle) for handle in own):
            return False
        if isinstance(tasks.broker, DelaysEvents):
            so_far = scope.copy(tasks.clock.now())  # no new turn of the conversation has begun yet
            if not tasks.broker.edit_delayed_events(partial(_erased_if_own, so_far)):
                return False
        return is_frozen

    async def _erase_here(self, row: Progress, scope: Scope) -> None:
        """Erase the conversation from this node's files and memory, and record that."""
        host = self.host
        if scope.turns not in self._erased_turns:
            self._erased_turns.append(scope.turns)
        kept = [one for eraser in host.erasers() for one in await eraser.kept_here(scope)]
        for eraser in host.erasers():
            await eraser.erase_here(scope)
        events = await host.record.erase(scope)
        damaged = host.record.damaged_files()
        kept += [
            Kept(f"the damaged {one} on {self._node}", f"rm {argument(one)}") for one in damaged
        ]
        others = (one for one in self._unfinished() if one.row.stage == "running")
        self._transcripts.thaw(_log_keys(scope).difference(*(_log_keys(o.scope) for o in others)))
        self.applied += 1

        def applied(now: Progress) -> Progress:
            counted = structs.replace(
                now, events=now.events + events, is_partial=now.is_partial or bool(damaged)
            )
            return counted.with_kept(kept).applied_by(self._node)

        await self._store.change(row, applied)
        log.info("conversation_erased", seat=row.handle, erasure=row.id, events=events)


def _erased_if_own(scope: Scope, body: bytes) -> bytes:
    """Return an event without its texts if it is the conversation's. This adds to the scope."""
    if (event := mentions_in(body)) is None:
        return body
    scope.follow(event)
    return without_text(body) if not event.erased and scope.covers(event) else body


def _log_keys(scope: Scope) -> set[str]:
    """Return the store keys of the logs that the erasure deletes, edits or writes again."""
    return {key_of(handle, name) for handle, name in scope.of("log", "reader", "moved")}


def _with_quiet(node: str, is_quiet: bool, row: Progress) -> Progress:
    """Return the row with `node` in, or out of, the nodes that have stopped their work."""
    quiet = {*row.quiet, node} if is_quiet else {*row.quiet} - {node}
    return structs.replace(row, quiet=tuple(sorted(quiet)))


def _is_awaited(run: Run, now: datetime) -> bool:
    """Whether the node of a program's run has stopped, and is expected back."""
    until = run.process.awaited_until if run.process else None
    return until is not None and now < until


def _is_in_scope(scope: Scope, work: PendingTurn) -> bool:
    """Whether any of the turn's messages belongs to the erased conversation."""
    return any(serves(scope, work.seat.handle, one) for one in _mentions(work.messages))


def _mentions(messages: Sequence[ReceivedMessage]) -> list[Mentions]:
    return [found for one in messages if (found := mentions_in(one.delivery.body))]
