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

type Told = dict[str, datetime | None]
"""The keys of the troubles that were sent, each with the time at which it went away, or None."""


class Trouble(Struct, frozen=True, kw_only=True):
    """An alarm or a waiting item. It is sent if one of its `keys` is new.

    There is a key for each cause. So a second budget that is used up gets a notice, but a second
    seat that is held by the same budget does not.
    """

    code: str
    keys: frozenset[str]
    since: datetime
    text: str


def of_alarm(alarm: Alarm) -> Trouble:
    what = text.short(alarm.text, MAX_ALARM_CHARS)
    return Trouble(
        code=alarm.code,
        keys=frozenset(f"{alarm.code} {one}" for one in alarm.causes or [alarm.seat or alarm.node]),
        since=alarm.since,
        text=f"{what}\nWay out: {text.short(alarm.fix, MAX_ALARM_CHARS)}",
    )


def of_need(row: Need) -> Trouble | None:
    """Turn a row of "Needs you" into a trouble, if it is about unfinished tasks or an item.

    Return None for any other row, because it gets an alarm or a notice of its own.
    """
    if row.tasks:
        lines = (f"{one.key}: {one.text} (`{one.command}`)" for one in text.need_lines(row))
        causes = frozenset(f"{row.id} {task.cause}" for task in row.tasks)
        return Trouble(code=row.code, keys=causes, since=row.since, text="\n".join(lines))
    if row.kind not in ("review", "stalled"):
        return None
    line = text.need_line(row)
    words = f"{line.key} {line.text} (`{line.command}`)"
    keys = frozenset([f"{row.kind} {row.id}"])
    return Trouble(code=row.kind, keys=keys, since=row.since, text=words)


def due(
    troubles: Sequence[Trouble], told: Told, seen: Set[str], begun_by: datetime
) -> list[Trouble]:
    """Return the troubles to send now, as many as fit one notice.

    The rest follow in the next round. A trouble must have begun by `begun_by`, and have a key that
    was not `told` yet. That key must also have been `seen` in the round before, because after a
    start or a sleep, old messages look stalled for a moment.
    """
    found: list[Trouble] = []
    size = 0
    for one in troubles:
        if one.since <= begun_by and (one.keys & seen) - told.keys():
            size += len(one.text.encode()) + len("\n\n")
            if found and size > MAX_NOTICE_BYTES:
                break
            found.append(one)
    return found


def remembered(told: Told, present: Set[str], now: datetime) -> Told:
    """Return `told` without the keys that have been absent for an hour.

    So an alarm that comes and goes within that time is sent only once.
    """
    absent = {key: None if key in present else since or now for key, since in told.items()}
    return {key: at for key, at in absent.items() if at is None or now - at < FORGOTTEN_AFTER}
