"""The retirement rules, for every state and for random histories."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet.node.revisions.retirement import (
    GRACE,
    Retire,
    SeatRecord,
    absent,
    due_at,
    is_due,
    next_step,
    present,
    retired,
    retiring,
    spared,
)
from crewlet.node.revisions.roster import RECORDS

NOW = datetime(2026, 3, 1, 12, tzinfo=UTC)
HOUR = timedelta(hours=1)


def step(record: SeatRecord | None, *, wanted: bool, listed: bool = True, later: timedelta = HOUR):
    return next_step(record, wanted=wanted, listed=listed, now=NOW + later)


MARKED = retiring(absent(NOW - GRACE), by="n1", now=NOW, mail=3)
GONE = retired(MARKED, now=NOW)


@pytest.mark.certifies(149, 151, 153)
def test_a_wanted_seat_becomes_present_from_every_state():
    assert step(present(NOW), wanted=True) is None
    for record in (None, absent(NOW - 2 * GRACE), MARKED, GONE):
        assert step(record, wanted=True) == present(NOW + HOUR)


@pytest.mark.certifies(149, 152)
def test_an_absent_seat_is_stamped_once_and_retired_a_day_later():
    stamped = absent(NOW + HOUR)
    assert step(present(NOW), wanted=False) == stamped
    assert step(None, wanted=False) == stamped, "a mailbox without a record"
    assert next_step(stamped, wanted=False, listed=True, now=NOW + GRACE) is None
    assert next_step(stamped, wanted=False, listed=True, now=NOW + HOUR + GRACE) == Retire()
    assert next_step(stamped, wanted=False, listed=True, now=NOW - GRACE) is None, "a clock behind"


@pytest.mark.certifies(153)
def test_a_started_retirement_continues_and_a_finished_one_stays():
    assert step(MARKED, wanted=False) == Retire()
    assert step(GONE, wanted=False, listed=False) is None
    assert step(GONE, wanted=False, listed=True) == absent(NOW + HOUR), "its mailbox was recreated"
    assert spared(MARKED) == absent(NOW - GRACE), "the grace period does not restart"


def test_a_seat_record_round_trips_and_an_invalid_one_is_refused():
    for record in (present(NOW), absent(NOW), MARKED, GONE):
        assert RECORDS.codec.decode(RECORDS.codec.encode(record)) == record
    for bad in (b"", b"{}", b'{"state": "asleep", "since": "2026-03-01T00:00:00Z"}'):
        with pytest.raises(ValueError):
            RECORDS.codec.decode(bad)


@pytest.mark.certifies(149, 151)
@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.lists(st.tuples(st.booleans(), st.integers(0, 40)), max_size=30))
def test_no_history_retires_a_seat_that_was_there_within_a_day(history: list[tuple[bool, int]]):
    """`history`: whether a sweep sees the seat, and how many quarters of an hour later."""
    now, last_seen = NOW, NOW
    record: SeatRecord | None = present(NOW)
    for wanted, quarters in history:
        now += timedelta(minutes=15 * quarters)
        last_seen = now if wanted else last_seen
        done = next_step(record, wanted=wanted, listed=True, now=now)
        if isinstance(done, Retire):
            assert not wanted and now - last_seen >= GRACE
            return
        record = done or record
        assert record is not None and record.state == ("present" if wanted else "absent")


def test_a_retirement_keeps_its_count_and_the_time_of_the_removal():
    again = retiring(MARKED, by="n2", now=NOW + HOUR)
    assert (again.mail, again.absent_since) == (3, NOW - GRACE)
    assert due_at(again) == NOW
    assert not is_due(present(NOW), NOW + 2 * GRACE)
