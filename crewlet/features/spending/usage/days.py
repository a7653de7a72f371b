"""Maps the company's days, in its time zone, to the event store's files. No I/O.

The store has one file for each UTC day, numbered by the days since 1970.
"""

from collections.abc import Mapping
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from typing import Final
from zoneinfo import ZoneInfo

from crewlet.features.spending.usage.records import KEEP_DAYS
from crewlet.storage.event_store.rows import micros, moment
from crewlet.storage.event_store.schema import DAY

ONE_DAY: Final = timedelta(days=1)


def zone_of(name: str) -> tzinfo:
    return UTC if name == "UTC" else ZoneInfo(name)


def first_kept(today: date) -> date:
    """Return the oldest day whose usage is still kept."""
    return today - (KEEP_DAYS - 1) * ONE_DAY


class Calendar:
    """The limits of the company's days, in microseconds since 1970.

    A day begins at midnight in `zone`, unless `starts` has its start. That keeps the limits of days
    that were already counted, so that a change of the time zone counts no event twice.
    """

    def __init__(self, zone: str, starts: Mapping[date, int]) -> None:
        self._zone = zone_of(zone)
        self.starts = dict(starts)

    def span(self, day: date) -> range:
        """Return the day's microseconds."""
        return range(self._start(day), self._start(day + ONE_DAY))

    def fix(self, day: date) -> None:
        """Keep the day's start and end as they are now."""
        self.starts |= {one: self._start(one) for one in (day, day + ONE_DAY)}

    def days_in(self, file: int) -> list[date]:
        """Return the days that overlap a UTC day, which is a number of days since 1970."""
        near = (moment((file + offset) * DAY).date() for offset in (-1, 0, 1))
        return [day for day in near if file in self.files_of(day)]

    def files_of(self, day: date) -> range:
        """Return the numbers of the files that the day overlaps."""
        span = self.span(day)
        return range(span.start // DAY, (span.stop - 1) // DAY + 1)

    def _start(self, day: date) -> int:
        return self.starts.get(day) or micros(datetime.combine(day, time(), self._zone))
