"""Decides whether a task with `expires_s` is too late to begin, and records that it has begun.

A task that has begun never expires. Without the record, a retry after the deadline would drop a
task that is half done.
"""

from collections.abc import Sequence
from contextlib import suppress

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import event_of
from crewlet.errors import StoreUnavailable
from crewlet.events.bodies.tasks import expiry_of
from crewlet.node.tasks.cancels import SeatCancels
from crewlet.node.tasks.ending import open_runs
from crewlet.node.tasks.host import TaskHost
from crewlet.node.timer_rows import key_of
from crewlet.turns.ledger.store import begun_key


async def has_begun(host: TaskHost, handle: str, task: str) -> bool:
    """Whether the start of the task with this event id is recorded, or it has an open long run.

    An open run counts because an agent program may already have used its own tools before the node
    hears of that and records the start.
    """
    return bool(open_runs(host, handle, {task})) or await host.ledger.has(handle, begun_key(task))


async def is_expired(host: TaskHost, handle: str, message: ReceivedMessage) -> bool:
    """Whether the message's deadline has passed before its task began."""
    at = expiry_of(event_of(message))
    if at is None or host.clock.now() < at:
        return False
    return not await has_begun(host, handle, message.id)


class Expiry:
    """Guards the start of a turn whose `messages` may expire. Implements `TaskStart`."""

    def __init__(
        self, host: TaskHost, seat: SeatCancels, messages: Sequence[ReceivedMessage]
    ) -> None:
        self._host = host
        self._seat = seat
        self._unrecorded = messages

    async def is_too_late(self) -> bool:
        handle = self._seat.handle
        return any([await is_expired(self._host, handle, one) for one in self._unrecorded])

    async def record(self) -> None:
        """Record that the tasks have begun, and delete their expiry timers."""
        if not (ids := [message.id for message in self._unrecorded]):
            return
        host, seat = self._host, self._seat
        keys = [begun_key(id) for id in ids]
        now = host.clock.now()
        await host.ledger.record(
            seat.handle, keys, turn_id="", node=host.node_id, at=now, fence=seat.fence
        )
        self._unrecorded = ()
        with suppress(StoreUnavailable):  # a timer that stays will find that the task has begun
            for id in ids:
                await host.timers.delete(key_of("expiry", seat.handle, id))
