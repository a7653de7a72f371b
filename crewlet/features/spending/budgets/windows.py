"""The time windows in which a budget counts: calendar days, weeks and months in a time zone."""

from datetime import UTC, datetime, time, timedelta
from typing import Final
from zoneinfo import ZoneInfo

from msgspec import Struct

from crewlet.company.sections.budget import PERIODS, Period


class Window(Struct, frozen=True):
    """A day (`2026-03-29`), ISO week (`2026-W13`) or month (`2026-03`), and its end in UTC."""

    label: str
    ends: datetime


TOTAL: Final = Window("total", datetime(9000, 1, 1, tzinfo=UTC))
"""The one window of an item's budget."""


def windows_at(at: datetime, zone: str) -> dict[Period, Window]:
    """Return the day, week and month that contain `at`."""
    local = UTC if zone == "UTC" else ZoneInfo(zone)
    today = at.astimezone(local).date()
    year, week, weekday = today.isocalendar()
    labels = (today.isoformat(), f"{year}-W{week:02}", f"{today:%Y-%m}")
    following = (
        today + timedelta(days=1),
        today + timedelta(days=8 - weekday),
        (today.replace(day=1) + timedelta(days=32)).replace(day=1),
    )
    return {
        period: Window(label, datetime.combine(day, time(), local).astimezone(UTC))
        for period, label, day in zip(PERIODS, labels, following, strict=True)
    }
