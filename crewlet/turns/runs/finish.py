"""Passes on the result of a long run that has ended, so that its suspended turn resumes.

In order, it records the run's messages in the ledger of finished turns, returns an unread reply to
the inbox, publishes the result to the inbox and the event log, and marks the row as `told`. Each
action may be repeated after a crash.
"""

from datetime import datetime, timedelta
from typing import Final

import structlog

from actors.ports import Clock, NoMailbox
from crewlet import topics
from crewlet.broker.queue import Publisher
from crewlet.errors import CrewletError
from crewlet.events.ids import derived_id, is_named
from crewlet.turns.ledger.store import Ledger, Result
from crewlet.turns.runs import events as notices
from crewlet.turns.runs.active import ActiveRuns
from crewlet.turns.runs.state_machine import HandedBack, Run, RunReply, Told
from crewlet.turns.runs.store import RunStore, StoredRun

PUBLISH_TIMEOUT_S: Final = 10.0

SWEEP_EVERY: Final = timedelta(minutes=10)
"""The shortest time between two sweeps of a seat's finished runs.

A sweep reads all runs of the seat, and a thousand of them may end within a minute.
"""

LOOP_ENDED: Final = Result("stopped", reason="the loop guard held it, and a person said no")

log = structlog.get_logger(__name__)


class RunFinisher:
    """Finishes runs. After StoreUnavailable, PublishUnknown or BrokerError, a retry is safe."""

    def __init__(
        self,
        store: RunStore,
        active: ActiveRuns,
        queue: Publisher,
        ledger: Ledger,
        clock: Clock,
        node_id: str,
        kept: timedelta,
    ) -> None:
        self._store = store
        self._kept = kept
        self._active = active
        self._queue = queue
        self._ledger = ledger
        self._clock = clock
        self._node_id = node_id
        self._swept_at: dict[str, datetime] = {}

    async def tell(self, stored: StoredRun) -> StoredRun:
        """Publish the end of a run that is over, and mark its row as `told`."""
        run = stored.run
        # A person's answer to a request to merge is first used by the lander, which merges in the
        # background. It is published only after that.
        if run.told or (run.request is not None and run.request.waits_for_lander):
            return stored
        assert run.end is not None, "a run that is over has an end"
        await self.record_triggers(run)
        if (reply := run.outbox) is not None:  # a reply that the run has not taken
            await self._return_reply(run, reply)
        event = notices.ended_event(run, run.end)
        inbox = topics.inbox(run.handle)
        # The loop guard stops agents that keep waking each other, and keeps their messages in a run
        # until a person decides. Send those on, unless the answer was no.
        for held in () if run.request is None else run.request.released:
            message = notices.released_event(run, held)
            again = derived_id(message.id, event.id, "released")
            topic = topics.inbox(message.extra(notices.HELD_FOR, str, run.handle))
            try:
                await self._queue.publish(
                    topic, message, message_id=again, within_s=PUBLISH_TIMEOUT_S
                )
            except NoMailbox:
                if topic == inbox:  # any other seat has been removed, with its messages
                    raise
        await self._end_dropped(run)
        if run.process is not None:
            if not run.process.pid:  # its node may have died before it published the start
                await self._queue.record(notices.started_event(run))
        elif run.request is None or run.request.wakes:
            await self._queue.publish(inbox, event, within_s=PUBLISH_TIMEOUT_S)
        await self._queue.record(event)
        return await self._active.change(run.handle, run.run_id, Told())

    async def _end_dropped(self, run: Run) -> None:
        """Record the held tasks as stopped, if a person's "no" to the loop guard dropped them."""
        if run.request is None or run.request.released:
            return
        for handle, event in notices.held_events(run):
            if is_named(event.id):
                now = self._clock.now()
                await self._ledger.record(
                    handle, [event.id], turn_id="", node=self._node_id, at=now, result=LOOP_ENDED
                )

    async def record_triggers(self, run: Run) -> None:
        """Record the suspended turn's messages as handled, in case its node died before it could.

        This is not done for a request to a person, which is stored before its turn has ended: that
        turn may have to run again, and then finds the request. Nor for an agent program's run,
        whose turn was never suspended.
        """
        origin = run.origin
        if origin.triggers and run.request is None and run.process is None:
            await self._ledger.record(
                run.handle,
                origin.triggers,
                turn_id=origin.turn_id,
                node=origin.node,
                at=self._clock.now(),
            )

    async def claim_reply(self, run: Run, reply: RunReply) -> bool:
        """Record in the ledger that the run has handled this reply, so that it starts no turn.

        A reply is a message of the seat's inbox that answers the run's question. If it is delivered
        again, a turn may handle it first, and this returns False.
        """
        worker = f"run {run.run_id}"
        await self._ledger.record(
            run.handle,
            [reply.event_id],
            turn_id=worker,
            node=self._node_id,
            at=self._clock.now(),
        )
        row = (await self._ledger.worked(run.handle, [reply.event_id])).get(reply.event_id)
        return row is None or row.turn_id == worker

    async def sweep(self, handle: str, but: str = "") -> None:
        """Delete the seat's finished runs that are old enough. Called when one of its runs ends.

        `but` names that run. It stays even if its end was reported weeks ago, because the control
        message with that end may be delivered again.
        """
        if not self.is_sweep_due(handle):
            return
        self._swept_at[handle] = self._clock.now()
        try:
            for stored in await self._store.list(handle):
                if stored.run.run_id != but:
                    await self.forget(stored)
        except CrewletError as error:
            log.info("runs_not_swept", seat=handle, error=str(error))

    def is_sweep_due(self, handle: str) -> bool:
        last = self._swept_at.get(handle)
        return last is None or abs(self._clock.now() - last) >= SWEEP_EVERY

    async def forget(self, stored: StoredRun) -> None:
        """Delete the row if its end was published long enough ago."""
        run = stored.run
        if not run.told or run.end is None or self._clock.now() - run.end.at <= self._kept:
            return
        # A refusal, or the answer to a request for a merge, may still wait in the mailbox of a seat
        # that is held. Its row stays until the ledger shows that the answer was handled.
        request = run.request
        may_wait = request is not None and (request.waits_for_lander or request.is_unread_refusal)
        if not may_wait or await self._ledger.worked(
            run.handle, [notices.ended_event(run, run.end).id]
        ):
            await self._store.delete(stored)

    async def _return_reply(self, run: Run, reply: RunReply) -> None:
        """Put a reply that the run has not taken back into the inbox, unless a turn has had it."""
        if await self.claim_reply(run, reply):
            message = notices.returned_reply(run, reply)
            await self._queue.publish(topics.inbox(run.handle), message, within_s=PUBLISH_TIMEOUT_S)
        await self._active.change(run.handle, run.run_id, HandedBack())
