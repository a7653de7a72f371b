"""Decides what is too old to count, among the events and posts of a forge. No I/O.

| Purpose | Old is | Decided by |
|---|---|---|
| the first read of a repository | all from over a day before | `first_read_start` |
| an approval | a comment or review that is read late, or after a reopening | `timing_of` |
| assigning, unassigning or closing | an event of 28 days ago, which may be a repeat | `is_old` |
| a `ForgeLink` | a year since the last change of a closed item | `has_expired` |

An item's `Detail` has only its latest 20 changes, so an earlier reopening, close or reassignment is
missed.
"""

from datetime import datetime, timedelta
from typing import Final, Literal

from msgspec import Struct

from crewlet.features.landing.polling.deliveries import AT_ONCE_S
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.results import Detail
from crewlet.sources.native import NODE
from crewlet.storage.statelog.operation_id import RENEWED_AFTER

DAY: Final = timedelta(days=1)

MONTH: Final[timedelta] = RENEWED_AFTER
"""For this long, the tracker recognises a repeated event by its operation id."""

YEAR: Final = timedelta(days=365)

type Timing = Literal["timely", "late", "before_reopening"]
"""A `late` comment cannot be an approval. If it is `before_reopening`, a review cannot either."""


class AgeRules(Struct, frozen=True):
    """Judges the age of a forge's events and posts at one moment.

    - `now` is that moment, by the node's clock.
    - `skew` is how far the forge's clock is ahead of the node's.
    - `vendor` names the forge, such as `github`.

    Each float that the methods take or return is a time by the forge's clock, in epoch seconds.
    """

    now: datetime
    skew: timedelta
    vendor: str

    @property
    def on_forge(self) -> float:
        """`now`, by the forge's clock."""
        return self._on_forge(self.now)

    def first_read_start(self) -> datetime:
        """Return the time from which the first read of a repository starts."""
        return self.now - DAY

    def timing_of(self, at: float, item: Detail, *, is_new: bool, read_until: float) -> Timing:
        """Judge a post that was written `at` that time.

        `is_new` says that no poll has passed over it yet, and `read_until` how far the polls have
        read. It is late if it is over a day old, and a poll has missed it or none has run for a
        MONTH.
        """
        if not is_new and self.filed(item) < self.opened(item) and at < self.opened(item):
            return "before_reopening"
        was_missed = at < read_until or self.is_old(read_until)
        return "late" if was_missed and at < self._on_forge(self.now - DAY) else "timely"

    def is_old(self, at: float) -> bool:
        """Whether the forge's time `at` is at least a MONTH ago."""
        return at <= self._on_forge(self.now - MONTH)

    def node_has_closed(self, item: Detail, since: float) -> bool:
        """Whether the node has closed or reassigned the item since then.

        If so, the caller must read when the pull request ended, for `overrules_hand_over`.
        """
        return bool(self._who_closed_or_reassigned(item, since) & {self.vendor, NODE})

    def overrules_hand_over(self, at: float, item: Detail, pull_ended_at: float | None) -> bool:
        """Whether to ignore that the issue was handed to an agent `at` that time.

        It is ignored if the item's pull request ended later. It is also ignored if someone has
        closed or reassigned the item since, and the event is so old that it may have been handled
        before.
        """
        authors = self._who_closed_or_reassigned(item, at)
        if pull_ended_at is not None:
            if pull_ended_at > at:
                return True
            authors -= {self.vendor, NODE}
        return self.is_old(at) and bool(authors)

    def overrules_ending(self, at: float, item: Detail) -> bool:
        """Whether an event that would end the item is old, and from before its last opening."""
        return self.is_old(at) and at < self.opened(item)

    def precedes_drop(self, at: float, item: Detail) -> bool:
        """Whether `at` is before the item's last change of state."""
        changes = (one.at for one in reversed(item.history) if one.field == "state")
        return at < self._earliest(next(changes, item.opened_at))

    def has_expired(self, item: Detail) -> bool:
        """Whether the item is closed, and has not changed for a year."""
        changed_at = max((one.at for one in item.history), default=item.opened_at)
        is_closed = item.state not in OPEN_STATES
        return is_closed and datetime.fromisoformat(changed_at) < self.now - YEAR

    def filed(self, item: Detail) -> float:
        """Return when the item was filed, by the forge's clock."""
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
        """Return a node's time on the forge's clock, a little early to allow for whole seconds."""
        return self._on_forge(datetime.fromisoformat(at)) - AT_ONCE_S

    def _on_forge(self, at: datetime) -> float:
        return (at + self.skew).timestamp()
