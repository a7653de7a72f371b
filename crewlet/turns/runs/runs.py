"""`Runs` opens, answers and ends long runs: work that goes on after its turn has ended.

Any node may report a run's result or question. That travels as a message in the seat's control
mailbox, and the node that runs the seat applies it to the run's row.

Four kinds of work have such a row:

- A job outside crewlet, for which a handler has returned `Suspend`. Its worker reports the result,
  or asks a question and takes the answer.
- A `request`: the node's own question to a person, such as an approval.
- A handler in `turn.wait`, `turn.sleep` or `turn.consult`; see `waiting`.
- The `process` of an agent program that can outlive its node; see `programs`.

A run is `over` once it has its result, and `told` once that is published to the seat's inbox. If a
node dies between the two, the seat's next owner publishes it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Final

import structlog
from msgspec import Struct
from msgspec.structs import replace

from actors.fleet.lease import Fenced
from actors.ports import Clock, NoMailbox
from actors.retry import level_of
from crewlet import topics
from crewlet.broker.coordination.store import Conflict, Store
from crewlet.broker.queue import Published, Publisher
from crewlet.broker.queue.decode import conversation_identity
from crewlet.common.redaction import redacted_for_storage
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, decode, encode, types
from crewlet.events.bodies.runs import AnswerOutcome, AnswerRoute
from crewlet.events.bodies.tasks import sent_at_of
from crewlet.events.ids import derived_id, new_id
from crewlet.turns.contract.outcomes import answered
from crewlet.turns.ledger.store import Ledger
from crewlet.turns.messages.outsiders import OUTSIDER
from crewlet.turns.pending import HoldControl, PendingTurn
from crewlet.turns.runs import events as notices
from crewlet.turns.runs.active import RUN, ActiveRuns, NoRun
from crewlet.turns.runs.control import UNKNOWN, RunControl
from crewlet.turns.runs.finish import RunFinisher
from crewlet.turns.runs.programs import ProgramRuns
from crewlet.turns.runs.request import Request, Verdict
from crewlet.turns.runs.state_machine import (
    Adopted,
    Decided,
    Ended,
    HandedBack,
    IllegalInput,
    Origin,
    Replied,
    RequestInput,
    Run,
    RunNotice,
    RunReply,
    RunState,
    RunTaken,
    Suspended,
    Taken,
    Told,
    Used,
    Withdrawn,
    opened,
    step,
)
from crewlet.turns.runs.store import RunStore, StoredRun
from crewlet.turns.runs.timeouts import RunTimeouts
from crewlet.turns.runs.waiting import WaitingRuns

KEPT: Final = timedelta(days=1)
"""The least time for which a finished run is kept, for late or repeated control messages."""

LARGEST_REPLY: Final = 1024 * 1024
"""The largest reply event in bytes. A row must fit into one message of the store."""

MAX_CONCURRENT_TAKEOVERS: Final = 32
"""How many runs a seat's new owner takes over at a time. Runs that hold the seat go one by one."""

log = structlog.get_logger(__name__)


class Opened(Struct, frozen=True):
    """The row that a turn opened, and the row that it replaced."""

    stored: StoredRun
    before: Run | None


class Runs:
    """A node's entry point for long runs."""

    def __init__(
        self,
        store: Store,
        queue: Publisher,
        ledger: Ledger,
        holds: HoldControl,
        clock: Clock,
        node_id: str,
        kept: timedelta = KEPT,
    ) -> None:
        self._store = RunStore(store)
        self._queue = queue
        self._ledger = ledger
        self._clock = clock
        self._node_id = node_id
        self._active = ActiveRuns(self._store, holds)
        self.suspended = self._active.suspended
        ledger.on_result(self.suspended.on_result)
        self._finisher = RunFinisher(self._store, self._active, queue, ledger, clock, node_id, kept)
        self.timeouts = RunTimeouts(self._store, queue, clock)
        self._active.on_change = self.timeouts.follow
        self.waits = WaitingRuns(store, self._active, self._finisher, queue, ledger, clock)
        self.timeouts.is_handled = self.waits.on_due
        self._control = RunControl(store, self._active, self._finisher, self.waits, queue)
        self.control = self._control.handle
        self.on_verdict: list[Callable[[Run], Awaitable[None]]] = []
        self.programs = ProgramRuns(
            store, self._active, self._finisher, queue, ledger, clock, node_id
        )

    # -- called by the run's worker, on any node ---------------------------------------

    async def completed(self, handle: str, run_id: str, text: str = "") -> Published:
        """Report the run's result. Returns once it is stored; the seat's owner ends the run."""
        return await self._send_control(handle, types.RUN_COMPLETED, run_id, text)

    async def failed(self, handle: str, run_id: str, reason: str) -> Published:
        """Report that the run has failed."""
        return await self._send_control(handle, types.RUN_FAILED, run_id, reason)

    async def asks(
        self, handle: str, run_id: str, question: str, of: Sequence[str] = ()
    ) -> Published:
        """Make the run wait for the next message of its conversation, without holding the seat.

        The caller must post the question where people can see it. With `of`, only a message from
        the verified account of one of these human seats is the answer.
        """
        event_type = types.RUN_CLARIFICATION_REQUESTED
        return await self._send_control(handle, event_type, run_id, question, of)

    async def _send_control(
        self, handle: str, event_type: str, run_id: str, text: str, of: Sequence[str] = ()
    ) -> Published:
        event = notices.control_message(
            event_type, run_id, answered(text).answer or "", self._clock.now(), of
        )
        return await self._queue.publish(topics.control(handle), event)

    async def take(self, handle: str, run_id: str) -> Event:
        """Return the answer to the run's question and resume the run. Idempotent.

        Raises NoRun, or IllegalInput if no answer has arrived.
        """
        stored = await self._read(handle, run_id)
        run = stored.run
        # `outbox` is a reply that the run has not taken yet. If a turn has handled it meanwhile,
        # the run gives it up.
        if (reply := run.outbox) is not None and run.state is RunState.RESUMING:
            change = Taken() if await self._finisher.claim_reply(run, reply) else HandedBack()
            run = (await self._active.change(handle, run_id, change)).run
            await self._active.try_update_hold(handle)
        run = step(run, Taken())  # stores nothing; raises IllegalInput if there is no answer
        assert run.reply is not None, "a taken reply stays in the row"
        return decode(run.reply.event.encode())

    # -- queries -----------------------------------------------------------------------

    async def all(self, handle: str = "") -> Sequence[Run]:
        """The runs of one seat or of all, oldest first. Finished runs are kept for a day."""
        return [stored.run for stored in await self._store.list(handle)]

    async def get(self, handle: str, run_id: str) -> Run:
        """Read a run. Raises NoRun if it does not exist."""
        return (await self._read(handle, run_id)).run

    async def find(self, handle: str, run_id: str) -> Run | None:
        """Read a run from the store; None if it does not exist."""
        stored = await self._store.get(handle, run_id)
        return None if stored is None else stored.run

    async def _read(self, handle: str, run_id: str) -> StoredRun:
        stored = await self._store.get(handle, run_id)
        if stored is None:
            raise NoRun(f"there is no run {run_id!r} of {handle}; `crewlet run ls {handle}`")
        return stored

    def of(self, handle: str, *, waits: bool = True) -> Sequence[Run]:
        """The unfinished runs of a local seat, oldest first, from the cache.

        Without `waits`, the runs of waiting handlers are left out. There may be thousands.
        """
        runs = [*self._active.of(handle), *(self._active.waiting(handle) if waits else ())]
        return sorted(runs, key=lambda run: (run.opened_at, run.run_id))

    def of_message(self, handle: str, message: str) -> list[Run]:
        """Like `of`, for the runs that keep the turn or the task of one message waiting."""
        return self._active.of_message(handle, message)

    def on_cancel(self, cancel: Callable[[str, str, str], Awaitable[None]]) -> None:
        """Call `cancel(handle, event_id, by)` for each cancel in a local control mailbox."""
        self._control.cancel = cancel

    def open_requests(self) -> Sequence[Run]:
        """The runs that wait for a person's answer, from the cache. Their seat may have moved."""
        return [run for run in self._active.all() if run.request is not None and not run.over]

    def holds_of(self, handle: str) -> Sequence[str]:
        """The holds with which a newly acquired seat starts."""
        return (RUN,) if self._active.holds(handle) else ()

    async def holding(self, work: PendingTurn) -> str:
        """The hold that the seat needs, or '', for `crewlet.turns.stages.CheckHolds`. No I/O."""
        return RUN if self._active.holds(work.seat.handle) else ""

    # -- acquiring a seat --------------------------------------------------------------

    async def recover(self, handle: str) -> None:
        """Load the seat's runs before its mailboxes are attached.

        After StoreUnavailable do not attach: an unread run may hold the seat.
        """
        rows, _ = await asyncio.gather(self._store.list(handle), self._control.early.load(handle))
        self._active.begin(handle, rows)
        not_holding: list[Run] = []  # there may be thousands, so they are taken over concurrently
        for stored in rows:
            if stored.run.told:
                await self._finisher.forget(stored)
            elif not (stored.run.holds_seat or stored.run.over):
                not_holding.append(stored.run)
            elif stored.run.process is not None:
                with suppress(*UNKNOWN):  # the seat's next turn tries again
                    await self.programs.end_if_over(stored.run)
            else:
                await self._take_over(stored.run)
        for at in range(0, len(not_holding), MAX_CONCURRENT_TAKEOVERS):
            batch = not_holding[at : at + MAX_CONCURRENT_TAKEOVERS]
            await asyncio.gather(*map(self._take_over, batch))

    async def _take_over(self, run: Run) -> None:
        """Adopt a run of a newly acquired seat, and finish what its last owner left undone."""
        if run.waits and not run.over:
            await self.waits.take_over(run)
            return
        if run.reply is not None:  # `take` on another node may write the reply's ledger row
            self._ledger.expect(run.handle, [run.reply.event_id])
        if await self._is_superseded(run):
            log.warning("run_withdrawn", seat=run.handle, run=run.run_id, turn=run.origin.turn_id)
            await self._active.change(run.handle, run.run_id, Withdrawn(self._withdrawal(run)))
            return
        try:
            stored = await self._active.change(
                run.handle, run.run_id, Adopted(self._node_id), touch=True
            )
        except NoRun, IllegalInput:
            return  # the turn that opened it has withdrawn it
        await self._finisher.record_triggers(stored.run)
        await self._control.end_if_reported(stored.run)
        if stored.run.over:
            try:
                await self._finisher.tell(stored)
            except UNKNOWN as error:  # its control message will be redelivered
                log.log(
                    level_of(error),
                    "run_end_not_published",
                    seat=run.handle,
                    run=run.run_id,
                    error=str(error),
                )

    async def _is_superseded(self, run: Run) -> bool:
        """Whether the run's turn has lost its seat, and another turn has handled its triggers.

        A resumed turn keeps its id on another node, so both turn id and node are compared.
        """
        origin = run.origin
        triggers = run.origin.triggers
        if run.state is not RunState.RUNNING or not triggers:
            return False
        worked = await self._ledger.worked(run.handle, triggers)
        return len(worked) == len(set(triggers)) and all(
            (row.turn_id, row.node) != (origin.turn_id, origin.node) for row in worked.values()
        )

    async def forget(self, run: Run) -> None:
        """Drop a run whose row was deleted from the cache, and lift its hold."""
        self._active.forget(run.handle, run.run_id)
        self.waits.forget(run)
        await self._active.try_update_hold(run.handle)

    async def end_all(self, handle: str, reason: str) -> None:
        """Fail all runs of a retired seat, and publish that to its inbox if it still exists.

        Raises at the first unknown result; a retry is safe.
        """
        for stored in await self._store.list(handle):
            run = stored.run
            if run.told:
                continue
            if not run.over:
                notice = RunNotice(
                    derived_id(handle, run.run_id, reason), self._clock.now(), reason
                )
                stored = await self._active.change(handle, run.run_id, Ended(notice, failed=True))
            elif run.request is not None and run.request.waits_for_lander:
                stored = await self._active.change(handle, run.run_id, Used(reason, reason))
            try:
                await self._finisher.tell(stored)
            except NoMailbox:  # the inbox is already deleted
                for change in (HandedBack(), Told()):
                    await self._active.change(handle, run.run_id, change)
        await self._active.try_update_hold(handle)

    # -- suspending a turn -------------------------------------------------------------

    async def open(
        self,
        handle: str,
        run_id: str,
        origin: Origin,
        *,
        holds_seat: bool = True,
        timeout_s: float | None = None,
    ) -> Opened:
        """Write the run's row and hold the seat. The options are those of `Suspend`.

        Raises RunTaken, and Fenced if a later owner of the seat wrote the row. After
        StoreUnavailable the result is unknown and a retry is safe.
        """
        now = self._clock.now()
        fails_at = None if timeout_s is None else now + timedelta(seconds=timeout_s)
        change = Suspended(origin=origin, at=now, holds_seat=holds_seat, fails_at=fails_at)
        before = await self._store.get(handle, run_id)
        if before is None:
            stored = await self._create(opened(handle, run_id, change))
        elif origin.epoch < before.run.origin.epoch:
            raise Fenced(f"run {run_id} of {handle} belongs to a later owner of the seat")
        else:
            try:
                stored = await self._active.change(handle, run_id, change)
            except RunTaken:
                raise
            except IllegalInput as error:
                raise StoreUnavailable(str(error)) from error
        if stored.run.request is None:
            self._queue.record_soon(notices.started_event(stored.run))
        await self._active.try_update_hold(handle)
        return Opened(stored, None if before is None else before.run)

    async def recorded(self, run: Run) -> None:
        """Call it once the ledger has the run's turn. A result that came early then ends the run.

        Raises StoreUnavailable, and may then be repeated.
        """
        await (self.waits.recorded if run.waits else self._control.end_if_reported)(run)

    async def _create(self, run: Run) -> StoredRun:
        try:
            return self._active.remember(await self._store.create(run))
        except Conflict as error:
            raise StoreUnavailable(f"run {run.run_id} was opened meanwhile; try again") from error

    async def withdraw(self, opened: Opened) -> None:
        """Undo `open`, because the turn's node has lost the seat.

        The row stays as it is if the seat's new owner has written it since.
        """
        stored = opened.stored
        run = opened.stored.run
        if run.request is not None:
            return  # the rerun of the turn waits for the same answer
        self.waits.forget(run)
        before = opened.before or step(run, Withdrawn(self._withdrawal(run)))
        try:
            self._active.remember(await self._store.write(stored, before))
        except (Conflict, StoreUnavailable) as error:
            log.warning("run_not_withdrawn", seat=run.handle, run=run.run_id, error=str(error))

    def _withdrawal(self, run: Run) -> RunNotice:
        id = derived_id(run.handle, run.run_id, run.origin.turn_id, "withdrawn")
        return RunNotice(id, self._clock.now(), "its turn had lost the seat")

    # -- questions that the node puts to a person ---------------------------------------

    def on_request(self, listener: Callable[[str], None]) -> None:
        """Call `listener(handle)` whenever an unfinished request is loaded or changed here."""
        self._active.on_request = listener

    async def ask_person(
        self,
        handle: str,
        run_id: str,
        origin: Origin,
        text: str,
        request: Request,
        *,
        of: tuple[str, ...],
        within: timedelta | None = None,
    ) -> Run:
        """Open a run that waits for a person's answer, in one write. It replaces a finished run.

        An open run with this id is returned as it is. Raises Fenced if a later owner of the seat
        wrote the row. After StoreUnavailable the result is unknown and a retry is safe.
        """
        now = self._clock.now()
        before = await self._store.get(handle, run_id)
        question = RunNotice(new_id(), now, redacted_for_storage(text))
        run = replace(
            opened(handle, run_id, Suspended(origin=origin, at=now)),
            state=RunState.ASKING,
            question=question,
            of=of,
            request=replace(request, expires_at=None if within is None else now + within),
        )
        if before is None:
            await self._create(run)
        elif origin.epoch < before.run.origin.epoch:
            raise Fenced(f"run {run_id} of {handle} belongs to a later owner of the seat")
        elif not before.run.over:
            return self._active.remember(before).run
        else:
            try:
                self._active.remember(
                    await self._store.write(await self._finisher.tell(before), run)
                )
            except Conflict as error:
                raise StoreUnavailable(f"run {run_id} changed meanwhile; try again") from error
        self._queue.record_soon(notices.started_event(run))
        self._queue.record_soon(notices.asked_event(run, question))
        return run

    async def apply(self, run: Run, change: RequestInput) -> Run:
        """Change a request's row. NoRun and IllegalInput mean that nothing changed."""
        return (await self._active.change(run.handle, run.run_id, change)).run

    async def decide(self, run: Run, verdict: Verdict, text: str) -> None:
        """Store the person's answer, `verdict`, and publish `text` as the run's end.

        Only the first answer counts: a later one raises IllegalInput.
        """
        assert run.question is not None, "a request has a question"
        notice = RunNotice(notices.verdict_notice_id(run), verdict.at, text)
        run = await self.apply(run, Decided(run.question.id, verdict, notice))
        for listener in self.on_verdict:
            await listener(run)
        try:
            await self.finish(run)
        except UNKNOWN as error:  # crewlet.features.approvals.reminders tries again
            log.log(
                level_of(error),
                "run_end_not_published",
                seat=run.handle,
                run=run.run_id,
                error=str(error),
            )

    async def finish(self, run: Run) -> None:
        """Publish the end of a run if it is over and that has not been done."""
        if run.request is not None and run.request.waits_for_lander:
            return  # the code that merges must use the person's answer first
        stored = await self._store.get(run.handle, run.run_id)
        if stored is not None and self._active.remember(stored).run.over:
            await self._finisher.tell(stored)
            await self._finisher.sweep(run.handle)

    # -- answers -----------------------------------------------------------------------

    def asked(self, handle: str, event: Event, person: Callable[[], str] = str) -> Run | None:
        """The longest-waiting run whose question this event may answer. Does no I/O.

        The end of another run is never an answer, and nor is an outsider's task. `person` returns
        the human seat that wrote the event, if any.
        """
        identity = conversation_identity(event)
        if not identity or event.type in notices.ENDS:
            return None
        found = [
            (run.question.at, run.run_id, run)
            for run in self._active.asking(handle)
            if run.origin.conversation_identity == identity
            and run.question is not None
            and (sent_at_of(event) or event.timestamp) > run.question.at
            and (not run.of or person() in run.of)
        ]
        return min(found)[2] if found and not event.value(OUTSIDER, bool, False) else None

    async def offer(self, run: Run, event: Event, route: AnswerRoute = "chat") -> bool:
        """Offer an event as the run's answer, and return whether the run accepts it.

        An accepted event is stored, and the seat is held. `route` records the way by which the
        answer came. After StoreUnavailable the result is unknown: offer it again.
        """
        body = encode(event)
        reply = RunReply(event.id, body.decode())
        outcome: AnswerOutcome = "declined"
        if len(body) <= LARGEST_REPLY:
            outcome = await self._store_reply(run, reply)
        await self._queue.record(
            notices.answered_event(run, reply, self._clock.now(), outcome, route)
        )
        return outcome == "resumed"

    async def _store_reply(self, run: Run, reply: RunReply) -> AnswerOutcome:
        self._ledger.expect(run.handle, [reply.event_id])  # `take` records it, on any node
        try:
            await self._active.change(run.handle, run.run_id, Replied(reply))
        except NoRun:
            return "gone"
        except IllegalInput:
            return "not_awaiting"
        await self._active.try_update_hold(run.handle)
        return "resumed"
