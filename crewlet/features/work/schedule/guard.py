"""Skips a model's scheduled task if its schedule was removed, or a later task of that day waits.

After a pause, the tasks for 9:00, 10:00 and 11:00 of an hourly schedule may all wait. Only the last
one runs. Behind a long queue, though, a later task always waits, so none would ever run. So a
series of skips reaches only as far as the tasks that were already waiting at its first skip.
"""

from collections.abc import Sequence
from contextlib import aclosing, suppress
from datetime import datetime
from typing import Final

import structlog
from msgspec.structs import replace

from actors.admin import Refused
from actors.delivery import Delivery, ReceivedMessage
from actors.ports import BrokerError
from crewlet.agents.conversation.rows import Begun, Output, Row, Said
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.broker.peeking import waiting_behind
from crewlet.broker.port import Waiting
from crewlet.broker.queue.decode import event_of
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.events import decode, types
from crewlet.features.work.schedule import skipped_times
from crewlet.features.work.schedule.events import REGULAR, SENDER, is_task
from crewlet.features.work.schedule.fires import ActiveEntry
from crewlet.features.work.schedule.stale import (
    WaitingFire,
    follows,
    is_same_day,
    skip_series_start,
    waiting_fire,
)
from crewlet.features.work.schedule.state import ScheduleState, ScheduleStateStore
from crewlet.framework.feature import Host
from crewlet.framework.skipping import skip_message
from crewlet.storage.history.arguments import EventsArgs, SeriesArgs
from crewlet.storage.history.reader import FleetHistory
from crewlet.turns.context import log_of_event
from crewlet.turns.pending import PendingTurn

MAX_SEARCHED_MESSAGES: Final = 10_000
"""How many messages behind a task are searched for the next one of its schedule."""

log = structlog.get_logger(__name__)


async def skip_stale(host: Host, work: PendingTurn) -> None:
    """Skip the turn's message if it is a stale task. If that cannot be read, the task runs."""
    message = work.messages[0]  # a schedule's task is never merged with other messages
    if not work.has_model or work.adopted_turn or not is_task(event_of(message)):
        return
    try:
        await _skip_if_stale(host, work, message)
    except (BrokerError, StoreUnavailable, Refused) as error:
        log.warning("stale_fire_not_checked", seat=work.seat.handle, error=str(error))


async def count_skipped(history: FleetHistory, since: datetime) -> int:
    """Count the stale tasks that the nodes have skipped."""
    skips = SeriesArgs(type=types.TURN_TRIGGER_SKIPPED, source=SENDER, since=since)
    series = await history.series(skips)
    count = sum(bar.count for bar in series.bars)
    if count and series.bars[0].count:  # the first bar begins before `since`
        early = await history.series(replace(skips, until=since, step_s=series.step_s))
        count -= sum(bar.count for bar in early.bars)
    return count


async def _skip_if_stale(host: Host, work: PendingTurn, message: ReceivedMessage) -> None:
    """Skip the task, unless a person started it or an earlier attempt has begun its work."""
    revision = host.revisions.number
    active = await _active_schedules(host)
    fire = _fire_in(message.delivery, active)
    if fire is None or not await _is_regular(host, fire):
        return
    if any(map(_is_work, await _logged_rows(host, fire))):
        return
    if not fire.schedules:  # no schedule of the present company file can have sent it
        if not await _is_latest(host, revision):
            return
        why = "the schedule was removed"
    elif later := await _later_task(host, fire, message.delivery, active):
        outage = host.vitals.outages.known(work.seat.handle)
        first_skip = await skipped_times.first_skip(host.store, fire)
        began = skip_series_start(later, first_skip, host.clock.now(), outage)
        if began is None:  # `later` arrived after this series of skips began
            return
        # Note the skipped time for the later task, whose turn is told of it.
        await skipped_times.pass_on(host.store, fire, later, began)
        why = f"the one for {later.task.label} waits"
    else:
        return
    reason = f"the task of {fire.task.schedule} for {fire.task.label} is stale: {why}"
    await skip_message(host, work, message, reason, source=SENDER)


async def _active_schedules(host: Host) -> list[ActiveEntry]:
    entries = host.company().schedules
    now = host.clock.now()
    state = await ScheduleStateStore(host.store).read() or ScheduleState(looked=now)
    return state.with_schedules(entries, now).active_entries(entries)


async def _is_latest(host: Host, revision: int) -> bool:
    """Whether `revision` is the newest revision of the company file.

    A node with an older one does not know a new schedule, and would take it for a removed one.
    """
    kept = await host.revisions.kept()
    return not kept or kept[-1].number == revision


def _fire_in(message: Delivery | Waiting, active: Sequence[ActiveEntry]) -> WaitingFire | None:
    """Return the scheduled task in a message, or None if it has none.

    A replayed dead letter also gives None, so it is never skipped. Its message id is not its
    event's.
    """
    with suppress(CorruptEvent, ValueError):
        event = decode(message.body)
        if is_task(event) and message.message_id == event.id:
            return waiting_fire(event, active)
    return None


async def _is_regular(host: Host, fire: WaitingFire) -> bool:
    """Whether the scheduler sent the task at a due time, and not a person by `schedule run`.

    A task of an older release has no field for this. It is regular if its id derives from its
    schedule, or if its trace has a `scheduled_task_fired` event.
    """
    if fire.is_exact or REGULAR in fire.event.payload:
        return fire.event.extra(REGULAR, bool, True)
    fired = EventsArgs(trace=fire.event.trace.trace_id, type=types.SCHEDULED_TASK_FIRED, limit=1)
    return bool((await host.vitals.history.uncounted().events(fired)).rows)


async def _later_task(
    host: Host, fire: WaitingFire, delivery: Delivery, active: Sequence[ActiveEntry]
) -> WaitingFire | None:
    """Return the next waiting task of the same schedule and day, or None.

    A task that has had an attempt is passed over, because it could no longer be told which times
    were skipped.
    """
    async with aclosing(waiting_behind(host.broker, delivery, MAX_SEARCHED_MESSAGES)) as messages:
        async for message in messages:
            later = _fire_in(message, active)
            if later is None or not follows(later, fire):
                continue
            if not is_same_day(later, fire):
                break
            if await _is_regular(host, later) and not await _logged_rows(host, later):
                return later
    return None


async def _logged_rows(host: Host, fire: WaitingFire) -> list[Row]:
    """Return the rows that earlier attempts of the task have left in its conversation log."""
    agents = host.agents()
    assert agents is not None, "the seats run"
    reader = await logs_of(agents).reader(fire.task.handle, log_of_event(fire.event.id))
    return [row for _, row in await reader.read()]


def _is_work(row: Row) -> bool:
    """Whether a row of the log shows that the model has begun to work.

    Such a task must go on: a budget or an outage may have cut its turn after half of its writes. A
    program's text does not count, because Claude Code reports a provider's error as text.
    """
    if isinstance(row, Said):
        return row.message.get("role") == "assistant"
    return isinstance(row, Begun) or (isinstance(row, Output) and row.kind == "call")
