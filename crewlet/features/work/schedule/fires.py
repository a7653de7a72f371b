"""Computes when schedules fire between two times, and which due times were missed. No I/O.

Between the last check and now, a schedule fires at most once: for its newest due time, however late
that is. Earlier ones are reported as missed. So a normal tick, a restart and a machine that has
slept are all the same case.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from itertools import islice, takewhile
from typing import Final

from msgspec import Struct

from crewlet.company.cron import instants, label
from crewlet.company.schedule_entry import Schedule

MAX_MISSED: Final = 10_000
"""The limit on missed instants counted for an entry. `MissedFires.more` is set beyond it."""

_JUST_BEFORE: Final = timedelta(microseconds=1)


class ActiveEntry(Struct, frozen=True):
    """An entry and the time since which it is unchanged. It never fires for an earlier time."""

    entry: Schedule
    since: datetime


class Fire(Struct, frozen=True):
    """An entry at one instant (UTC) of its rule. `due` adds the entry's jitter."""

    entry: Schedule
    at: datetime

    @property
    def due(self) -> datetime:
        return self.at + timedelta(seconds=self.entry.shift_s)

    @property
    def label(self) -> str:
        return label(self.at, self.entry.zone)


class MissedFires(Struct, frozen=True):
    """The fires of one entry that are not caught up, oldest first."""

    entry: Schedule
    fires: tuple[Fire, ...]
    more: bool = False


class Agenda(Struct, frozen=True):
    """The result of a check: at most one `due` for each entry, and its older times as `missed`.

    `coming` is the next due time of any entry, or None if there is none.
    """

    due: tuple[Fire, ...] = ()
    missed: tuple[MissedFires, ...] = ()
    coming: datetime | None = None

    def __bool__(self) -> bool:
        return bool(self.due)


class _EntryAgenda(Struct, frozen=True):
    """The result of a check for one entry."""

    due: Fire | None
    missed: MissedFires
    coming: Fire | None


def agenda(active: Sequence[ActiveEntry], last_check: datetime, now: datetime) -> Agenda:
    """The fires that came due after `last_check`, up to `now`."""
    checks = [_check(one, last_check, now) for one in active]
    return Agenda(
        due=tuple(sorted((check.due for check in checks if check.due), key=lambda fire: fire.due)),
        missed=tuple(check.missed for check in checks if check.missed.fires),
        coming=min((check.coming.due for check in checks if check.coming), default=None),
    )


def next_fire(entry: Schedule, now: datetime) -> Fire | None:
    """The next fire after `now`, or None if the rule is never due again."""
    return _next(entry, now - timedelta(seconds=entry.shift_s))


def _check(one: ActiveEntry, last_check: datetime, now: datetime) -> _EntryAgenda:
    # A fire is due `shift` after the time that its cron rule names, so look that much earlier.
    shift = timedelta(seconds=one.entry.shift_s)
    after = max(last_check - shift, one.since - _JUST_BEFORE)
    until = now - shift
    coming = _next(one.entry, after)
    if coming is None or coming.at > until:
        return _EntryAgenda(None, MissedFires(one.entry, ()), coming)
    newest = _newest(one.entry, after, until)
    older = tuple(islice(_between(one.entry, after, newest.at - _JUST_BEFORE), MAX_MISSED + 1))
    missed = MissedFires(one.entry, older[:MAX_MISSED], len(older) > MAX_MISSED)
    return _EntryAgenda(newest, missed, _next(one.entry, until))


def _newest(entry: Schedule, after: datetime, until: datetime) -> Fire:
    """Return the last fire in a period that is known to have one.

    The search goes backwards in doubling spans, because the period may be years long.
    """
    span = timedelta(minutes=1)
    while not (fires := list(_between(entry, max(after, until - span), until))):
        span *= 2
    return fires[-1]


def _next(entry: Schedule, after: datetime) -> Fire | None:
    at = next(instants(entry.cron, entry.zone, after), None)
    return None if at is None else Fire(entry, at)


def _between(entry: Schedule, after: datetime, until: datetime) -> Iterator[Fire]:
    found = takewhile(lambda at: at <= until, instants(entry.cron, entry.zone, after))
    return (Fire(entry, at) for at in found) if after < until else iter(())
