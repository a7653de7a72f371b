"""The pacing of a drain."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.machines.pacing import (
    ACQUIRE_WAIT_S,
    FIRST_LIMIT,
    MAX_LIMIT,
    MIN_LIMIT,
    QUICK_HANDOFF_S,
    RELEASE_WAIT_S,
    DrainPacer,
)
from actors.machines.placement import GiveUp


def draining(seats: int) -> DrainPacer:
    pacer = DrainPacer()
    pacer.plan([GiveUp(f"s{number}", "role", "b") for number in range(seats)])
    return pacer


def handles(seats: list[GiveUp]) -> list[str]:
    return [seat.handle for seat in seats]


@pytest.mark.certifies(272)
def test_few_seats_are_unowned_at_a_time_and_an_acquisition_frees_a_slot() -> None:
    pacer = draining(100)
    first = handles(pacer.due(0.0))
    assert first == [f"s{number}" for number in range(int(FIRST_LIMIT))] and pacer.due(0.0) == []
    pacer.released("s0", 0.01)
    assert pacer.due(0.01) == []  # not acquired yet
    pacer.taken("s0", 0.02)
    assert handles(pacer.due(0.02)) == [f"s{int(FIRST_LIMIT)}"]


def test_a_running_turn_does_not_block_other_seats() -> None:
    pacer = draining(20)
    assert len(pacer.due(0.0)) == int(FIRST_LIMIT)
    assert pacer.next_at() == RELEASE_WAIT_S and pacer.due(RELEASE_WAIT_S - 0.01) == []
    assert len(pacer.due(RELEASE_WAIT_S)) == int(FIRST_LIMIT)


def test_seats_that_are_not_acquired_time_out() -> None:
    pacer = draining(20)
    for seat in pacer.due(0.0):
        pacer.released(seat.handle, 0.1)
    assert pacer.due(0.1 + ACQUIRE_WAIT_S - 0.01) == []
    assert len(pacer.due(0.1 + ACQUIRE_WAIT_S)) == int(MIN_LIMIT)


def test_a_seat_with_a_message_is_released_ahead_of_its_order() -> None:
    pacer = draining(100)
    pacer.due(0.0)
    assert pacer.at_once("s50", 0.0) == GiveUp("s50", "role", "b")
    assert pacer.at_once("s50", 0.0) is None and pacer.at_once("s0", 0.0) is None


def test_an_empty_plan_stops_the_releases() -> None:
    pacer = draining(100)
    for seat in pacer.due(0.0):
        pacer.taken(seat.handle, 0.01)
    pacer.plan([])
    assert pacer.due(0.02) == [] and pacer.next_at() == float("inf") and pacer.idle


@pytest.mark.parametrize(
    ("took_s", "at_last"), [(QUICK_HANDOFF_S / 2, MAX_LIMIT), (QUICK_HANDOFF_S * 3, MIN_LIMIT)]
)
def test_the_limit_follows_how_quickly_seats_are_acquired(took_s: float, at_last: float) -> None:
    pacer, now = draining(5000), 0.0
    (first, *out) = handles(pacer.due(now))
    pacer.released(first, now)
    pacer.taken(first, now + QUICK_HANDOFF_S / 4)  # the best time
    for _ in range(100):
        out += handles(pacer.due(now))
        for handle in out:
            pacer.released(handle, now)
        now += took_s
        for handle in out:
            pacer.taken(handle, now)
        out = []
    assert len(pacer.due(now)) == int(at_last)


@pytest.mark.slow
@settings(derandomize=True, max_examples=100, deadline=None)
@given(st.data())
def test_every_seat_is_released_once_for_any_order_of_events(data: st.DataObject) -> None:
    pacer, now, gone = draining(30), 0.0, list[str]()
    for _ in range(400):
        gone += handles(pacer.due(now))
        known = st.sampled_from([f"s{number}" for number in range(32)])
        match data.draw(st.sampled_from(("released", "taken", "at_once", "time"))):
            case "released":
                pacer.released(data.draw(known), now)
            case "taken":
                pacer.taken(data.draw(known), now)
            case "at_once":
                seat = pacer.at_once(data.draw(known), now)
                gone += [seat.handle] if seat else []
            case "time":
                if pacer.next_at() == float("inf"):
                    break
                assert pacer.next_at() > now or pacer.due(now) == []
                now = max(now, pacer.next_at())
    while (at := pacer.next_at()) < float("inf"):
        now = max(now, at)
        gone += handles(pacer.due(now))
    assert sorted(gone) == sorted(f"s{number}" for number in range(30))


def test_a_release_is_waited_for_from_its_own_start() -> None:
    pacer = draining(20)
    pacer.due(1000.0)
    assert pacer.due(1000.0 + RELEASE_WAIT_S / 2) == []
