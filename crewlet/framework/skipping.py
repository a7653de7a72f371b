"""Lets a feature mark a waiting message as done without a turn, and records the reason."""

from msgspec.structs import replace

from actors.delivery import ReceivedMessage
from crewlet.broker.queue.decode import event_of
from crewlet.framework.feature import Host
from crewlet.turns.guard_events import trigger_skipped
from crewlet.turns.pending import PendingTurn


async def skip_message(
    host: Host, work: PendingTurn, message: ReceivedMessage, why: str, *, source: str = ""
) -> None:
    """The reason is recorded first, so that no message ends without one."""
    now = host.clock.now()
    seat = work.seat.handle
    skip = trigger_skipped(
        event_of(message), seat, reason=why, turn_id="", completed_at=now, at=now
    )
    await host.queue.record(replace(skip, source=source))
    work.finish([message.id])
