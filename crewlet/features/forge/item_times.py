"""Finds the times in an item's history with which a forge's events are compared. No I/O.

A `Detail` has only the latest 20 changes, so an earlier reopening, close or reassignment is missed.
"""

from __future__ import annotations

from datetime import datetime

from crewlet.features.tracker.items import OPEN_STATES
from crewlet.features.tracker.results import Detail


def filed(item: Detail) -> datetime:
    return datetime.fromisoformat(item.opened_at)


def last_opened(item: Detail) -> datetime:
    states = (one for one in reversed(item.history) if one.field == "state")
    at = next((one.at for one in states if one.old not in OPEN_STATES), item.opened_at)
    return datetime.fromisoformat(at)


def who_closed_or_reassigned(item: Detail, since: datetime) -> set[str]:
    return {
        one.by
        for one in item.history
        if one.field == "assignee" or (one.field == "state" and one.new not in OPEN_STATES)
        if datetime.fromisoformat(one.at) >= since
    }
