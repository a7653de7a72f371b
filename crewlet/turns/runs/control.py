"""Applies the messages of a seat's control mailbox, on the node that runs the seat.

Most report the result or a question of a long run, which is work that outlasts its turn. A result
whose run is not open yet is stored until it is.
"""

from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from actors.delivery import Ack, Nak, Outcome, Partition
from actors.ports import BrokerError
from actors.retry import level_of, retry_until_answered
from crewlet import topics
from crewlet.broker.coordination.store import Store
from crewlet.broker.queue import Publisher
from crewlet.broker.queue.decode import event_of
from crewlet.errors import PublishUnknown, StoreUnavailable
from crewlet.events import Event
from crewlet.events.ids import is_derived
from crewlet.turns.runs import events as notices
from crewlet.turns.runs.active import ActiveRuns, NoRun
from crewlet.turns.runs.early import EarlyResult, EarlyResults
from crewlet.turns.runs.finish import RunFinisher
from crewlet.turns.runs.state_machine import Ended, IllegalInput, Run
from crewlet.turns.runs.store import RunStore
from crewlet.turns.runs.waiting import WaitingRuns

RETRY_S: Final = 5.0
CONTROL_TRIES: Final = 60
"""A control message is retried for five minutes before it uses up a delivery. A store outage is not
the message's fault, and the messages behind it could not proceed either."""

UNKNOWN: Final = (StoreUnavailable, PublishUnknown, BrokerError, TimeoutError)
"""After one of these, the result of a call is not known."""

log = structlog.get_logger(__name__)


class RunControl:
    """Handles control messages. `cancel` is set by the part of the node that cancels tasks."""

    def __init__(
        self,
        store: Store,
        active: ActiveRuns,
        finisher: RunFinisher,
        waits: WaitingRuns,
        queue: Publisher,
    ) -> None:
        self.early = EarlyResults(store)
        self.cancel: Callable[[str, str, str], Awaitable[None]] | None = None
        self._store = RunStore(store)
        self._active = active
        self._finisher = finisher
        self._waits = waits
        self._queue = queue

    async def handle(self, partition: Partition) -> Outcome:
        """Handle one message. The question of an unknown run gets a nak: its turn may still run."""
        (message,) = partition.messages
        handle = topics.handle_of(message.delivery.mailbox.topic)
        event = event_of(message)
        change = notices.input_of(event)
        if handle is None or change is None:
            log.warning("control_unknown", type=event.type, id=event.id)
            return Ack()
        try:
            await retry_until_answered(
                lambda: self._apply(handle, event, change),
                UNKNOWN,
                tries=CONTROL_TRIES,
                pause_s=RETRY_S,
                on_retry=lambda error: log.log(
                    level_of(error), "run_control_retried", error=str(error)
                ),
            )
        except NoRun as error:
            return Nak(str(error))
        except IllegalInput as error:
            run_id = event.value("run_id", str, "")
            log.info("control_too_late", seat=handle, run=run_id, reason=str(error))
        return Ack()

    async def _apply(self, handle: str, event: Event, change: notices.Said) -> None:
        """Act on a task's new signal, on a cancel, or else on a run's result or question."""
        if new_signal := event.extra(notices.ARRIVED, tuple[str, str], None):
            await self._waits.look(handle, *new_signal)
        elif (cancel := event.extra(notices.CANCELS, tuple[str, str], None)) and self.cancel:
            await self.cancel(handle, *cancel)
        else:
            await self._report(handle, event.value("run_id", str, ""), change)

    async def _report(self, handle: str, run_id: str, change: notices.Said) -> None:
        """Apply a result or a question to its run, or store a result that has come early."""
        stored = self._active.get(handle, run_id) or await self._store.get(handle, run_id)
        run = stored.run if stored else None
        if run and run.waits:
            # The run's handler sleeps or waits for a signal. Another node has seen that the wait
            # is due, and has sent this message because only the seat's node can end the run.
            self._waits.end_soon(run)
        elif isinstance(change, Ended) and _is_early(change, run):
            earlier_run_ended_at = run.end.at if run and run.end else None
            await self.early.add(handle, EarlyResult(run_id, change, earlier_run_ended_at))
            # The turn may have opened the run during that write, and looked for results before it.
            if opened := self._active.get(handle, run_id):
                await self.end_if_reported(opened.run)
        else:
            if run and isinstance(change, Ended):
                await self.end_if_reported(run)  # an early result wins over this one
            await self._change(handle, run_id, change)

    async def end_if_reported(self, run: Run) -> None:
        """End an open run if its result was reported early. Raises StoreUnavailable."""
        if run.request is not None or run.process is not None:
            return
        if (end := await self.early.first_for(run)) is not None:
            try:
                await self._change(run.handle, run.run_id, end)
            except NoRun, IllegalInput:  # it has ended meanwhile
                pass
            except UNKNOWN as error:
                raise StoreUnavailable(f"run {run.run_id} was not ended: {error}") from error

    async def _change(self, handle: str, run_id: str, change: notices.Said) -> None:
        stored = await self._active.change(handle, run_id, change)
        if isinstance(change, Ended):
            await self._finisher.tell(stored)
        elif stored.run.question is not None:
            await self._queue.record(notices.asked_event(stored.run, stored.run.question))
        await self._active.update_hold(handle)
        if isinstance(change, Ended):
            await self.early.erase(handle, run_id)
            await self._finisher.sweep(handle, but=run_id)


def _is_early(change: Ended, run: Run | None) -> bool:
    """Whether this result may be for a run that is yet to be opened.

    Run ids can be used again. So that is also the case if `run`, which has this id, is finished
    (`told`) with a different result.
    """
    if is_derived(change.notice.id):  # the node's own time-out, which was for an earlier run
        return False
    return run is None or (run.told and run.end is not None and run.end.id != change.notice.id)
