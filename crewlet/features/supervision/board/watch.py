"""Watches an item while a turn works on it.

A person's new comment or edit is passed to the running turn as a note. If a person closes or
reassigns the item, the turn is stopped.
"""

import asyncio
from contextlib import suppress
from functools import partial
from itertools import groupby
from typing import Final

from msgspec.structs import replace

from actors.tasks import cancel_and_wait
from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory import orders
from crewlet.agents.conversation.memory.log_state import EXPOSED
from crewlet.common.chores import Chore
from crewlet.errors import StoreUnavailable, TurnStopped
from crewlet.features.knowledge.learning.teaching import may_teach
from crewlet.features.supervision.board import leftovers, parts, wording
from crewlet.features.supervision.board.asking import ask_on_item
from crewlet.features.supervision.board.board import MessageFilter
from crewlet.features.supervision.board.rules import Cause, Rules, describe_ending
from crewlet.features.work.tracker.eligibility import STOPPED, Act
from crewlet.features.work.tracker.lookup import note_id
from crewlet.features.work.tracker.plans import PLAN, RELEASES
from crewlet.features.work.tracker.results import Detail
from crewlet.features.work.tracker.schema import position_text
from crewlet.features.work.tracker.writes.commands import UPDATE, UpdateItem
from crewlet.framework.domains.calls import operator
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Level
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import NodeTurnContext, conversation_in
from crewlet.turns.contract.outcomes import Interrupted, reason_of
from crewlet.turns.contract.turn import Ack, Answered, Note, Outcome, Turn
from crewlet.turns.hooks import Call
from crewlet.turns.notes.inbox import NoteQueue

POLL_S: Final = 0.5
"""How often the item is read between a turn's steps, as during a long command."""

RETRY_S: Final = 2.0
"""The wait before the turn is tried again if its item cannot be read."""


class ItemWatch:
    """Watches the item `key` during one attempt of a turn.

    An `Act` is one change in the item's history. A `Cause` describes the change behind one of the
    turn's messages. A later act can make such a message pointless, as closing the item does to its
    assignment.
    """

    def __init__(self, host: Host, turn: Turn, context: NodeTurnContext, key: str) -> None:
        self._host = host
        self._filter = MessageFilter(host)
        self._turn = turn
        self._context = context
        self._key = key
        self._handle = turn.seat.handle
        # A colleague who was asked for help works for the seat that asked.
        self._is_help = not conversation_in(turn) and bool(turn.delegation_chain)
        self._for_seat = turn.delegation_chain[0] if self._is_help else self._handle
        # A turn that helps a colleague, or is on a pull request, is stopped with the item. But it
        # gets none of the item's comments.
        is_on_item = turn.work_item is not None and turn.work_item.backend == TRACKER
        self._gets_no_comments = self._is_help or not is_on_item
        self._causes: list[Cause] = []
        # Positions in the tracker's log: the item's last change before the turn, and the last
        # change that needs no further note.
        self._start_position = 0
        self._forwarded_position = 0
        self._unread: list[Note] = []
        # For each unread note, the texts of its comments by their numbers.
        self._comments: dict[str, dict[str, str]] = {}
        self._ending: Act | None = None
        self._poll_lock = asyncio.Lock()

    async def run(self, call: Call) -> Outcome | Stopped:
        """Run the turn. If it is stopped, withdraw its requests where needed, and keep its work."""
        try:
            await self._begin()
        except (LogRefusal, Rejected, StoreUnavailable) as error:
            return Interrupted(reason_of(f"cannot read {self._key}: {error}"), RETRY_S)
        outcome = await self._run_while_polling(call)
        by = self._host.turns.stopped_by(self._turn.turn_id)
        # A turn that has finished its work keeps its outcome, even if a stop came meanwhile.
        if outcome is not None and (not by or isinstance(outcome, Ack | Answered)):
            return outcome
        why = describe_ending(self._ending, self._key) if self._ending else f"{by} stopped the turn"
        with suppress(StoreUnavailable):
            for run in self._host.runs.of(self._handle):
                if self._ending and run.request and run.origin.turn_id == self._turn.turn_id:
                    await self._filter.withdraw(run, self._ending, self._key)
        await leftovers.keep_work(self._host, self._turn, why)
        return Stopped(by)

    async def _run_while_polling(self, call: Call) -> Outcome | Stopped | None:
        """Run the turn while the item is polled.

        Return None if it was stopped before it had an outcome.
        """
        poll = partial(self.poll, exact=False)
        chore = Chore(f"item-watch {self._handle}", poll, POLL_S, first_s=POLL_S)
        polling = self._host.chores.create_task(chore)
        ask = (
            None
            if self._gets_no_comments
            else partial(ask_on_item, self._host, self._turn, self._key)
        )
        outcome = None
        try:
            with self._context.watched_by(self.poll, ask), suppress(TurnStopped):
                self._turn.checkpoint()
                outcome = await call(self._turn)
        finally:
            await cancel_and_wait(polling)
        with suppress(StoreUnavailable):
            await self.poll(exact=False)
        return outcome

    async def _begin(self) -> None:
        """Remove the overruled events from the turn, and add what the seat has missed.

        If the work on the item has already been ended, stop the turn instead.
        """
        turn = self._turn
        self._causes = [await self._filter.cause_of(one, self._handle) for one in turn.events]
        rules = await self._filter.rules(self._key, self._for_seat)
        self._start_position = rules.item.changed
        self._forwarded_position = self._known_position(rules)
        if rules.ending and not self._is_help:
            await leftovers.end_earlier_turn(turn, self._context, rules.ending.at)
        if self._stop_if_ended(rules) or self._gets_no_comments:
            return
        events = [
            replace(event, addressed=event.addressed or rules.addresses(cause))
            for event, cause in zip(turn.events, self._causes, strict=True)
            if not rules.overruling(cause)
        ]
        digest = turn.digest if tuple(events) == turn.events else ""
        shown = digest or "\n".join(event.body for event in events)
        if missed := await self._missed_changes(rules, shown):
            events[-1] = replace(events[-1], body=f"{events[-1].body}\n\n{missed}")
            digest = digest and f"{digest}\n\n{missed}"
        addressed = any(event.addressed for event in events)
        changed = replace(turn, events=tuple(events), digest=digest, addressed=addressed)
        self._turn = changed.at(self._context)

    async def _missed_changes(self, rules: Rules, shown: str) -> str:
        """Return a text with the item's changes that the seat has missed, and its parts' results.

        `shown` is the text that the turn gets anyway. The result may be empty.
        """
        recap = ""
        if any(map(rules.needs_recap, self._causes)):
            recap = wording.recap(rules, await self._filter.detail(self._key), shown)
        if closed := [cause.part for cause in self._causes if cause.part]:
            recap = f"{await parts.results(self._host, self._key, closed)}\n\n{recap}"
        return f"{recap}\n\n{wording.attachment_hint(shown + recap, self._key)}".strip()

    def _known_position(self, rules: Rules) -> int:
        """Return the position up to which the seat knows the item's changes.

        Later ones are passed as notes, also those made while the task waited for a long run or a
        retry.
        """
        woken_at = max(cause.position for cause in self._causes) or self._start_position
        before_last_turn = (
            act.position for act in rules.item.acts if act.at <= rules.item.worked_at
        )
        return max([woken_at, *before_last_turn])

    async def poll(self, exact: bool) -> None:
        """Read the item, and stop the turn or pass it changes. Raises StoreUnavailable and Fenced.

        With `exact`, the read sees every change that has been confirmed to its writer.
        """
        async with self._poll_lock:
            if self._ending is not None:
                return
            try:
                await self._record_stop()
                level: Level = "linearizable" if exact else "stale"
                rules = await self._filter.rules(self._key, self._for_seat, level)
                if not self._stop_if_ended(rules) and not self._gets_no_comments:
                    await self._record_notes_as_read()
                    await self._forward_changes(rules)
            except (LogRefusal, Rejected) as error:
                raise StoreUnavailable(f"cannot read {self._key}: {error}") from error

    def _stop_if_ended(self, rules: Rules) -> bool:
        """Stop the turn if its work has been ended, and return whether it has.

        The work is ended by another author's act during the turn, such as closing the item, or if
        every message of the turn is overruled.
        """
        turn_id = self._turn.turn_id
        # This includes what the seat itself does meanwhile in another turn, as in a chat.
        during_turn = [act for act in rules.item.acts if act.position > self._start_position]
        others = (
            [] if self._gets_no_comments else [act for act in during_turn if act.turn != turn_id]
        )
        self._ending = next(filter(rules.ends_work, others), None) or self._plan_wait_if_writing(
            rules
        )
        overruling = [rules.overruling(cause) for cause in self._causes]
        if self._ending is None and all(act and act.turn != turn_id for act in overruling):
            self._ending = overruling[-1]
        if self._ending and (running := self._host.turns.running(self._handle, turn_id)):
            self._host.turns.stop_turn(
                running, self._ending.by, describe_ending(self._ending, self._key)
            )
        return self._ending is not None

    def _plan_wait_if_writing(self, rules: Rules) -> Act | None:
        """Return the act since which the item waits for a plan's approval, if this turn can write.

        A program that has outlived its node still has the tools with which it was started.
        """
        wait, adopted = rules.item.plan_wait, self._context.adopted
        is_older = wait is not None and adopted is not None and adopted.opened_at < wait.at
        return wait if self._context.state.tool_limit is None or is_older else None

    async def _record_stop(self) -> None:
        """If a person has stopped this turn, write that into the item's history.

        There it survives a crash of the node, and keeps the seat's waiting messages from starting a
        turn.
        """
        turn_id = self._turn.turn_id
        if self._gets_no_comments or not (by := self._host.turns.stopped_by(turn_id)):
            return
        stop = UpdateItem(key=self._key, stopped=f"{self._handle} {turn_id}")
        author = operator(self._host.company(), by)
        written = await self._host.state_logs.write(UPDATE, stop, by=author)
        if written.outcome == "unknown":
            raise StoreUnavailable(f"the broker did not confirm the stop of {self._key}")

    async def _forward_changes(self, rules: Rules) -> None:
        """Pass each new write of a person to the turn, as one note."""
        # The approval of a plan needs a turn of its own, which has all tools.
        plan_approvals = {
            x.position for x in rules.item.acts if x.field == PLAN and x.new in RELEASES
        }
        acts = [act for act in rules.acts_of_people if act.field not in (STOPPED, PLAN)]
        new_acts = [
            act
            for act in acts
            if act.position > self._forwarded_position and act.position not in plan_approvals
        ]
        session = self._context.state.session
        if not new_acts or session is None or not self._context.state.phases:
            return  # before its first phase, the handler has not opened the log
        ids = [note_id(act.position) for act in new_acts]
        already_read = await self._host.ledger.worked(self._handle, ids, self._context.fence)
        item = await self._filter.detail(self._key)
        # Mark the turn as exposed to outside text, so that what it learns is not trusted blindly.
        # The history cannot tell a person from their assistant.
        await session.log.set_note(EXPOSED, "1")
        for position, group in groupby(new_acts, lambda act: act.position):
            write = list(group)
            by_person = await self._is_by_person(position)
            text = wording.note_about(write, item, self._handle, by_person=bool(by_person))
            note = Note(id=note_id(position), text=text, by=write[0].by, sent_at=write[0].at)
            if note.id not in already_read:
                if not self._notes().add(note):
                    # The queue of notes is full. This one is passed once the turn has read the
                    # earlier ones.
                    return
                # Two kinds of write must still get their own turn, and so never count as read: one
                # with `remember:`, and a comment of which this node cannot tell whether a person
                # typed it.
                is_author_unknown = by_person is None and any(
                    act.field == "comment" for act in write
                )
                if not (may_teach(text) or is_author_unknown):
                    self._unread.append(note)
                    self._comments[note.id] = _comments_of(write, item) if by_person else {}
            self._forwarded_position = position

    async def _is_by_person(self, at: int) -> bool | None:
        """Whether a person typed the write at this position; None if this node cannot tell."""
        if (replica := self._host.state_logs.replica(TRACKER)) is None:
            return None
        position = Position.parse(position_text(at))
        page = await replica.wakes((position.generation, position.seq - 1), 1)
        by = next((row.by for row in page.rows if row.position == position), None)
        if by is None:
            return None
        return by.role == OPERATOR and not (by.guest or by.assistant or by.machine)

    async def _record_notes_as_read(self) -> None:
        """Mark the changes that the turn has read as notes as handled, so that they start no turn.

        This is done only if the turn is addressed, and so will answer.
        """
        read = [note for note in self._unread if not self._notes().has(note.id)]
        session = self._context.state.session
        if not read or not self._turn.addressed or not isinstance(session, AgentSession):
            return
        for note in read:
            for row in orders.noted(session.log.state.notes, self._comments.pop(note.id, {})):
                await session.log.stage(row)
        # Store the log first, so that a rerun finds the note there.
        await session.log.flush()
        await self._host.ledger.record(
            self._handle,
            [note.id for note in read],
            turn_id=self._turn.turn_id,
            node=self._host.node_id,
            at=self._host.clock.now(),
            fence=self._context.fence,
        )
        self._unread = [note for note in self._unread if note not in read]

    def _notes(self) -> NoteQueue:
        seat = self._host.company().seat(self._handle)
        agent_id = seat.agent_id if seat else ""
        return self._context.notes(self._host.queue, self._host.clock, agent_id)


def _comments_of(write: list[Act], item: Detail) -> dict[str, str]:
    """Return the texts of the comments that one write has added, by their numbers."""
    numbers = [act.new for act in write if act.field == "comment"]
    return {str(one.number): one.text for one in item.comments if str(one.number) in numbers}
