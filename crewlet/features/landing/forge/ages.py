"""Decides what is too old to count, among the events and posts of a forge. No I/O.

| Purpose | Old is | Decided by |
|---|---|---|
| the first read of a repository | all from over a day before | `first_look` |
| a yes | a post that is read late, or after a reopening that followed it | `timing_of` |
| a hand-over or an ending | an event of 28 days ago, which may be a repeat | `is_old` |
| a link | a year since the last change of a closed item | `has_expired` |

A `Detail` has only the latest 20 changes, so an earlier reopening, close or reassignment is missed.
"""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final, Literal, TypeAlias

from msgspec import Struct

from crewlet.features.landing.polling.deliveries import AT_ONCE_S
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.results import Detail
from crewlet.sources.native import NODE
from crewlet.storage.statelog.operation_id import RENEWED_AFTER

DAY: Final = timedelta(days=1)

MONTH: Final[timedelta] = RENEWED_AFTER
"""For this long, an operation id finds the repeat of an event."""

YEAR: Final = timedelta(days=365)

Timing: TypeAlias = Literal["timely", "late", "before_reopening"]
"""A `late` comment is no yes. From `before_reopening`, neither is a review."""


class Ages(Struct, frozen=True):
    """`now` is the node's time, and the clock of `vendor` is `skew` ahead of it.

    Each float is a time of that forge, in seconds."""

    now: datetime
    skew: timedelta
    vendor: str

    def first_look(self) -> datetime:
        return self.now - DAY

    def timing_of(self, at: float, item: Detail, *, is_news: bool, read_until: float) -> Timing:
        """The poll has not yet passed over a post that `is_news`."""
        if not is_news and self.filed(item) < self.opened(item) and at < self.opened(item):
            return "before_reopening"
        was_missed = at < read_until or self.is_old(read_until)
        return "late" if was_missed and at < self._on_forge(self.now - DAY) else "timely"

    def is_old(self, at: float) -> bool:
        return at <= self._on_forge(self.now - MONTH)

    def node_has_closed(self, item: Detail, since: float) -> bool:
        """Whether `overrules_hand_over` needs the end of the item's pull request."""
        return bool(self._who_closed_or_reassigned(item, since) & {self.vendor, NODE})

    def overrules_hand_over(self, at: float, item: Detail, pull_ended_at: float | None) -> bool:
        """The node's close counts from the end of the pull request, whenever it has read that.

        A person's change counts only against an old event, which may have been taken before."""
        authors = self._who_closed_or_reassigned(item, at)
        if pull_ended_at is not None:
            if pull_ended_at > at:
                return True
            authors -= {self.vendor, NODE}
        return self.is_old(at) and bool(authors)

    def overrules_ending(self, at: float, item: Detail) -> bool:
        return self.is_old(at) and at < self.opened(item)

    def precedes_drop(self, at: float, item: Detail) -> bool:
        changes = (one.at for one in reversed(item.history) if one.field == "state")
        return at < self._earliest(next(changes, item.opened_at))

    def has_expired(self, item: Detail) -> bool:
        changed_at = max((one.at for one in item.history), default=item.opened_at)
        is_closed = item.state not in OPEN_STATES
        return is_closed and datetime.fromisoformat(changed_at) < self.now - YEAR

    def filed(self, item: Detail) -> float:
        return self._earliest(item.opened_at)

    def opened(self, item: Detail) -> float:
        """Return when the item was filed or last reopened."""
        states = (one for one in reversed(item.history) if one.field == "state")
        reopenings = (one.at for one in states if one.old not in OPEN_STATES)
        return self._earliest(next(reopenings, item.opened_at))

    def _who_closed_or_reassigned(self, item: Detail, since: float) -> set[str]:
        return {
            one.by
            for one in item.history
            if one.field == "assignee" or (one.field == "state" and one.new not in OPEN_STATES)
            if self._on_forge(datetime.fromisoformat(one.at)) >= since
        }

    def _earliest(self, at: str) -> float:
        """A forge tells its time in whole seconds."""
        return self._on_forge(datetime.fromisoformat(at)) - AT_ONCE_S

    def _on_forge(self, at: datetime) -> float:
        return (at + self.skew).timestamp()
