"""The projection, and a client that applies its frames."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import UNSET

from crewlet.events import Event, Trace, types
from crewlet.events.phases import Spend
from crewlet.storage.event_store.rows import row_of
from crewlet.turns.condition import Condition
from crewlet.web.live.frames import LiveSeat, Point
from crewlet.web.live.projection import Projection
from crewlet.web.live.seat_states import with_condition

NOW = datetime(2026, 12, 24, 12, tzinfo=UTC)
SECOND = int(NOW.timestamp())
DEV = LiveSeat(handle="dev", node="n1")


def event(kind, seat="dev", at=NOW, **body):
    return Event.new(kind, at=at, trace=Trace.root(), body={"agent_role": seat, **body})


def framed(projection, now=NOW):
    return projection.delta(now), projection.snapshot(now)


def test_a_burst_is_cut_to_40_events_a_delta_and_400_a_snapshot():
    projection = Projection("n1", "T", [DEV])
    events = [event(types.AGENT_TURN_COMPLETED, failed=n < 7) for n in range(1000)]
    for one in (*events, *events[:5]):  # a retried publish is broadcast again
        projection.apply(one)
    delta, snapshot = framed(projection)
    newest = [one.id for one in reversed(events)]
    assert ([row.id for row in delta.events], delta.left_out) == (newest[:40], 960)
    assert [row.id for row in snapshot.events] == newest[:400]
    assert snapshot.series[-1] == Point(SECOND, events=1000, turns=1000, failures=7)


def test_a_seat_works_until_the_last_of_its_turns_has_ended():
    projection = Projection("n1", "T", [DEV])
    for kind, conversation, shown in (
        (types.AGENT_TURN_STARTED, "a", ("working", "a")),
        (types.AGENT_TURN_STARTED, "b", ("working", "a, b")),
        (types.AGENT_TURN_COMPLETED, "a", ("working", "b")),
        (types.AGENT_TURN_COMPLETED, "b", ("idle", "")),
    ):
        projection.apply(event(kind, conversation_key=conversation))
        (seat,) = projection.delta(NOW).seats
        assert (seat.state, seat.detail) == shown


def test_a_quiet_delta_repeats_nothing():
    projection = Projection("n1", "T", [DEV])
    projection.delta(NOW)
    delta = projection.delta(NOW + timedelta(seconds=1))
    assert (delta.seats, delta.events, delta.series) == ((), (), (Point(SECOND + 1),))
    assert delta.counts is delta.spend is delta.alarms is delta.coverage is UNSET


@pytest.mark.certifies(165)
def test_auxiliary_spend_is_counted_as_spend_and_is_not_in_the_feed():
    projection = Projection("n1", "T", [DEV])
    projection.set_spend(Spend(input_tokens=100), NOW)
    spent = event(types.AUXILIARY_SPEND, spend=Spend(input_tokens=5))
    projection.apply(spent)
    projection.seed([row_of(spent)], [])
    _, snapshot = framed(projection)
    assert (snapshot.events, snapshot.series[-1].events) == ((), 0)
    assert snapshot.spend.input_tokens == 105


def test_spend_that_the_history_has_is_not_added_again():
    projection = Projection("n1", "T", [DEV])
    for age_s, tokens in ((5, 10), (0, 1)):
        at = NOW - timedelta(seconds=age_s)
        projection.apply(event(types.AGENT_PHASE_COMPLETED, at=at, spend=Spend(rounds=tokens)))
    projection.set_spend(Spend(rounds=110), NOW - timedelta(seconds=2))
    assert framed(projection)[1].spend.rounds == 111


def test_an_event_of_both_the_history_and_the_broadcast_is_shown_once():
    projection = Projection("n1", "T", [DEV])
    early, late = event(types.SEAT_PAUSED), event(types.SEAT_RESUMED)
    projection.apply(early)
    projection.seed([row_of(early), row_of(late)], [Point(SECOND, events=2)])
    projection.apply(late)
    assert sorted(row.id for row in framed(projection)[1].events) == sorted((early.id, late.id))


def test_a_turn_that_began_during_a_listing_is_newer_than_the_listing():
    projection = Projection("n1", "T", [DEV])
    projection.begin_listing()
    projection.apply(event(types.AGENT_TURN_STARTED, conversation_key="app#1"))
    projection.listed([LiveSeat(handle="dev", waiting=3)], NOW, whole=True)
    (seat,) = framed(projection)[1].seats
    assert (seat.state, seat.detail, seat.waiting) == ("working", "app#1", 3)


@pytest.mark.parametrize(
    ("code", "state", "fix"),
    [
        ("idle", "idle", ""),
        ("slot", "slot", ""),
        ("retry", "retry", ""),
        ("stuck", "stuck", "crewlet drain --on n1"),
        ("silent", "silent", "crewlet node ls"),
        ("absent", "not_here", "crewlet why dev"),
        ("run", "run", "crewlet run ls dev"),
        ("no_handler", "no_handler", "crewlet apply"),
        ("budget", "budget", "crewlet spend --seat dev"),
    ],
)
def test_each_state_has_its_way_out(code, state, fix):
    seat = with_condition(DEV, Condition(code))
    assert (seat.state, seat.fix, seat.held) == (state, fix, bool(fix))


HANDLES = st.sampled_from(["a", "b", "c"])
KINDS = st.sampled_from([types.AGENT_TURN_STARTED, types.AGENT_TURN_COMPLETED, types.SEAT_PAUSED])
STEPS = st.one_of(
    st.tuples(st.just("event"), KINDS, HANDLES, st.integers(-400, 400)),
    st.tuples(st.just("listing"), st.sets(HANDLES), st.booleans(), st.integers(0, 2)),
    st.tuples(st.just("tick"), st.sampled_from([0, 1, 200, 500]), st.none(), st.none()),
)


@pytest.mark.certifies(212)
@settings(max_examples=40, deadline=None)
@given(st.lists(STEPS, max_size=20))
def test_a_snapshot_and_its_deltas_add_up_to_the_next_snapshot(steps):
    projection, now = Projection("n1", "T", [LiveSeat(handle="a")]), NOW
    first = framed(projection)[1]
    seats, counts = {seat.handle: seat for seat in first.seats}, first.counts
    feed, points = first.events, {point.at: point for point in first.series}
    for what, one, two, three in (*steps, ("tick", 0, None, None)):
        if what == "event":
            projection.apply(event(one, two, now + timedelta(seconds=three)))
        elif what == "listing":
            projection.begin_listing()
            listed = [LiveSeat(handle=handle, waiting=three) for handle in sorted(one)]
            projection.listed(listed, now, whole=two)
        else:
            now += timedelta(seconds=one)
            delta, snapshot = framed(projection, now)
            seats = {handle: seat for handle, seat in seats.items() if handle not in delta.removed}
            seats |= {seat.handle: seat for seat in delta.seats}
            counts = counts if delta.counts is UNSET else delta.counts
            feed = delta.events + feed
            points |= {point.at: point for point in delta.series}
            assert seats == {seat.handle: seat for seat in snapshot.seats}
            assert (counts, feed) == (snapshot.counts, snapshot.events)
            assert tuple(points[at] for at in sorted(points)[-300:]) == snapshot.series
