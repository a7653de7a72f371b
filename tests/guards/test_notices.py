"""A person is told of each lasting trouble, and once."""

from datetime import UTC, datetime, timedelta

import pytest

from crewlet.features.supervision.report.alerts import MAX_NOTICE_BYTES, Alert, due, remembered

START = datetime(2027, 1, 1, tzinfo=UTC)


def at(minutes):
    return START + timedelta(minutes=minutes)


def trouble(keys, since=0, text="held"):
    return Alert(code="held", keys=frozenset(keys), since=at(since), text=text)


@pytest.mark.parametrize(
    ("keys", "since", "seen", "told", "is_due"),
    [
        ("a", 0, "a", "", True),
        ("a", 1, "a", "", False),
        ("a", 0, "", "", False),
        ("a", 0, "a", "a", False),
        ("ab", 0, "ab", "a", True),
        ("ab", 0, "a", "a", False),
    ],
)
def test_each_new_cause_is_told_once_it_has_lasted(keys, since, seen, told, is_due):
    assert bool(due([trouble(keys, since)], dict.fromkeys(told), set(seen), START)) is is_due


def test_troubles_that_fill_a_notice_follow_in_the_next():
    first, second = (trouble(key, text="x" * MAX_NOTICE_BYTES) for key in "ab")
    assert due([first, second], {}, {"a", "b"}, START) == [first]
    assert due([first, second], {"a": None}, {"a", "b"}, START) == [second]


def test_a_trouble_is_news_again_after_an_hour_without_it():
    told = remembered({"lasts": None, "returns": None, "ends": None}, {"lasts"}, at(0))
    told = remembered(told, {"lasts", "returns"}, at(59))
    assert set(told) == {"lasts", "returns", "ends"}
    assert set(remembered(told, {"lasts"}, at(60))) == {"lasts", "returns"}
