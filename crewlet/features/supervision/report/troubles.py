"""Decides which alarms and waiting items a person has not been told of yet. No I/O."""

from __future__ import annotations

from collections.abc import Sequence, Set
from datetime import datetime, timedelta
from typing import Final, TypeAlias

from msgspec import Struct

from crewlet.features.approvals.wording import MAX_NOTICE_BYTES
from crewlet.features.monitoring.alarms import Alarm
from crewlet.features.supervision.report import text
from crewlet.features.supervision.report.results import Need

FORGOTTEN_AFTER: Final = timedelta(hours=1)
MAX_ALARM_CHARS: Final = 450

Told: TypeAlias = dict[str, datetime | None]
"""The keys that were sent, each with the time since which it is absent."""


class Trouble(Struct, frozen=True, kw_only=True):
    """Each cause has a key: a second used budget is news, a second seat under it is not."""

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
    """Return the rows that have neither an alarm nor a notice of their own."""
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
    """Return as many as one notice holds; the others follow with the next sweep.

    Each must have been `seen` in the sweep before: after a start or a sleep, old messages look
    stalled for a moment."""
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
    """Forget what has been absent for an hour. An alarm that comes and goes is sent once."""
    absent = {key: None if key in present else since or now for key, since in told.items()}
    return {key: at for key, at in absent.items() if at is None or now - at < FORGOTTEN_AFTER}
