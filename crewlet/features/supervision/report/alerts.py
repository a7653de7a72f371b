"""Decides which alarms and waiting items a person has not been told of yet. No I/O."""

from collections.abc import Sequence, Set
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct

from crewlet.features.approvals.wording import MAX_NOTICE_BYTES
from crewlet.features.monitoring.alarms import Alarm
from crewlet.features.supervision.report import text
from crewlet.features.supervision.report.results import Need

FORGOTTEN_AFTER: Final = timedelta(hours=1)
MAX_ALARM_CHARS: Final = 450

type SentAlerts = dict[str, datetime | None]
"""The keys of the alerts that were sent, each with the time at which it went away, or None."""


class Alert(Struct, frozen=True, kw_only=True):
    """An alarm or a waiting item. It is sent if one of its `keys` is new.

    There is a key for each cause. So a second budget that is used up gets a notice, but a second
    seat that is held by the same budget does not.
    """

    code: str
    keys: frozenset[str]
    since: datetime
    text: str


def of_alarm(alarm: Alarm) -> Alert:
    what = text.short(alarm.text, MAX_ALARM_CHARS)
    return Alert(
        code=alarm.code,
        keys=frozenset(f"{alarm.code} {one}" for one in alarm.causes or [alarm.seat or alarm.node]),
        since=alarm.since,
        text=f"{what}\nWay out: {text.short(alarm.fix, MAX_ALARM_CHARS)}",
    )


def of_need(row: Need) -> Alert | None:
    """Turn a row of "Needs you" into an alert, if it is about unfinished tasks or an item.

    Return None for any other row, because it gets an alarm or a notice of its own.
    """
    if row.tasks:
        lines = (f"{one.key}: {one.text} (`{one.command}`)" for one in text.need_lines(row))
        causes = frozenset(f"{row.id} {task.cause}" for task in row.tasks)
        return Alert(code=row.code, keys=causes, since=row.since, text="\n".join(lines))
    if row.kind not in ("review", "stalled"):
        return None
    line = text.need_line(row)
    message = f"{line.key} {line.text} (`{line.command}`)"
    keys = frozenset([f"{row.kind} {row.id}"])
    return Alert(code=row.kind, keys=keys, since=row.since, text=message)


def due(
    alerts: Sequence[Alert], sent: SentAlerts, previous_keys: Set[str], begun_by: datetime
) -> list[Alert]:
    """Return the alerts to send now, as many as fit one notice. The rest follow next round.

    An alert must have begun by `begun_by`, and have a key that is not in `sent`. That key must also
    be in `previous_keys`, the keys of the round before. Otherwise old messages would raise a false
    alert after a start or a sleep, when they look stalled for a moment.
    """
    found: list[Alert] = []
    size = 0
    for one in alerts:
        if one.since <= begun_by and (one.keys & previous_keys) - sent.keys():
            size += len(one.text.encode()) + len("\n\n")
            if found and size > MAX_NOTICE_BYTES:
                break
            found.append(one)
    return found


def remembered(sent: SentAlerts, present: Set[str], now: datetime) -> SentAlerts:
    """Return `sent` without the keys that have been absent for an hour.

    So an alarm that comes and goes within that time is sent only once.
    """
    absent = {key: None if key in present else since or now for key, since in sent.items()}
    return {key: at for key, at in absent.items() if at is None or now - at < FORGOTTEN_AFTER}
