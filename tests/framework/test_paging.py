"""Listings of runs and channels have a bound, which never hides one that is open."""

from datetime import UTC, datetime

from crewlet.framework.paging import Paged


def test_pages_have_each_thing_once_and_the_first_has_all_open_ones():
    days = [3, None, 1, 5, None, 4, 2]

    def page(skip):
        return Paged(limit=2, skip=skip).of(
            days, lambda day: day and datetime(2026, 1, day, tzinfo=UTC)
        )

    assert [page(skip) for skip in (0, 2, 4, 6)] == [[None, 5, None, 4], [3, 2], [1], []]
