"""Finds the answers that the report quotes: to scheduled tasks, and on closed parent items."""

from collections.abc import Iterable
from datetime import datetime

from crewlet.features.supervision.report.results import LastAnswer
from crewlet.features.work.schedule.results import LastResults
from crewlet.features.work.schedule.state import ScheduleStateStore
from crewlet.features.work.tracker.reads.progress import Closed
from crewlet.framework.feature import Host


async def of_schedules(host: Host, since: datetime) -> list[LastAnswer]:
    """Return each seat's last answer to each schedule, if it came after `since`.

    Raises StoreUnavailable.
    """
    if not (entries := host.company().schedules):
        return []
    state = await ScheduleStateStore(host.store).read()
    results = LastResults(host, {} if state is None else state.entries)
    await results.read(entries)
    return [
        LastAnswer(
            schedule=entry.name,
            seat=one.seat,
            at=one.ended_at,
            text=one.answer,
            turn_id=one.turn_id,
        )
        for entry in entries
        for one in results.of(entry)
        if one.ended_at >= since and one.outcome == "ack" and one.answer.strip()
    ]


def of_goals(items: Iterable[Closed]) -> list[LastAnswer]:
    return [
        LastAnswer(key=one.key, seat=one.assignee, at=one.at, text=one.answer)
        for one in items
        if one.answer
    ]
