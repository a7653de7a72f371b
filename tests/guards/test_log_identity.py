"""A copy follows only the log that its rows came from, and a read waits for a later barrier."""

import pytest

from crewlet.storage.statelog.barrier import BarrierQueue
from crewlet.storage.statelog.identity import Checkpoint, ObservedLog, judge
from crewlet.storage.statelog.trim import Floor


@pytest.mark.parametrize(
    ("log", "floor", "verdict"),
    [
        ({}, {}, "follow"),
        ({"last": 5}, {}, "follow"),
        ({"last": 4}, {}, "wrong_stream past_end"),
        ({"identity": "other"}, {}, "wrong_stream recreated"),
        ({"at_us": 51}, {}, "wrong_stream other_record"),
        ({"at_us": None}, {}, "wrong_stream other_record"),
        ({"at_us": None, "first": 6}, {"seq": 6}, "follow"),
        ({"at_us": None, "first": 7}, {"seq": 7}, "adopt trimmed"),
        ({"at_us": None, "first": 7}, {}, "adopt trimmed"),
        ({}, {"generation": 2}, "adopt re_anchored"),
    ],
)
def test_a_copy_skips_no_record_and_follows_no_other_log(log, floor, verdict):
    own = Checkpoint(identity="log", generation=1, seq=5, at_us=50)
    observed = ObservedLog(**{"identity": "log", "first": 1, "last": 9, "at_us": 50} | log)
    found = judge(own, observed, Floor(**{"generation": 1} | floor))
    assert f"{found.action} {found.finding}".strip() == verdict


def test_a_reader_never_joins_a_barrier_that_was_sent_before_it_came():
    flights = BarrierQueue()
    assert [flights.join("a"), flights.join("b")] == [True, False]
    assert flights.depart() == ["a", "b"]
    assert not flights.join("late")
    assert [flights.depart(), flights.depart()] == [["late"], []]
    assert flights.join("next")
