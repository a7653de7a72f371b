"""A user's company in the simulation, and the hypothesis strategies, as the guide shows them."""

import asyncio

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support import raises

from actors.machines import handoff
from actors.machines import lease_renewal as lease
from actors.machines.placement import fair_shares
from actors.machines.signals import IllegalInput
from actors.machines.timing import Timing
from crewlet.company import parse_company
from crewlet.testing import simulate, steps, strategies
from crewlet.testing.simulated import campaign
from crewlet.testing.simulation import Promise, Record, play
from crewlet.turn import Defer, Turn

company = parse_company("""
name: Acme
roles:
  - {name: Developer, handle: dev}
  - {name: Reviewer, handle: review}
""")


def examples(count):
    return settings(
        max_examples=count,
        deadline=None,
        database=None,
        derandomize=True,
        suppress_health_check=list(HealthCheck),
    )


async def handler(turn: Turn) -> str | Defer:
    await asyncio.sleep(2.0)
    if "build" in turn.text and turn.attempt == 1:
        return Defer("the build machine is busy", retry_after_s=1.0)
    return f"{turn.seat.name} did it"


def kept_promises():
    kinds = set()

    def make():
        seen = set()

        def remember(turn):
            seen.update(event.id for event in turn.events)

        def each_was_seen(record: Record) -> str | None:
            kinds.add(record.kind)
            if record.kind == "complete_ok" and record.msg not in seen:
                return f"{record.msg} at {record.t} on {record.node}: the handler never saw it"
            return None

        return remember, {"each was seen": each_was_seen}

    report = simulate(company, make=make, seeds=range(1), minutes=0.2, profile="mail")
    assert report.summary.seeds == 1 and report.summary.turns > 0 and report.summary.unseen
    assert not report.summary.violations and not report.failures
    wanted = {"pub_req", "pub_ack", "deliver", "turn_start", "turn_end", "complete_ok", "ack"}
    assert wanted | {"session", "grant", "calm", "over"} <= kinds, kinds


def broken_promise():
    invariants = {"idle": lambda record: "a turn ran" if record.kind == "turn_start" else None}
    with raises(Promise) as broken:
        simulate(
            company,
            handler,
            seeds=[1],
            minutes=0.2,
            invariants=invariants,
            texts=("build it",),
            shrinking=False,
        )
    assert "a turn ran" in str(broken.error) and broken.error.outcome.violations
    assert play(broken.error.plan, company, handler, seconds=12.0, invariants=invariants).violations


@examples(1)
@given(strategies.plans(within_s=10.0, most=4, kinds=("crash", "pause", "cut", "move")))
def small_plans_are_survived(plan):
    assert play(plan, company, handler, seconds=10.0).violations == ()


@examples(20)
@given(strategies.session_plans())
def an_unconfirmed_session_ends(plan):
    timing, now = Timing(), 0.0
    session = lease.SessionMachine("n1", "n1#1", timing)
    session.step(lease.Begin({}), now)
    write, _wake = session.step(lease.Looked(None), now)
    session.step(lease.Written(write.lease, sent=now), now)
    assert session.state is lease.State.HELD
    for step in plan:
        if isinstance(step, steps.Passed | steps.Stopped):
            now += step.by_s
            session.step(lease.Woken(), now)
        assert session.valid_until <= timing.valid_s
        assert now < timing.valid_s or session.state is not lease.State.HELD


@examples(20)
@given(st.lists(strategies.handoff_inputs()))
def only_a_claimed_seat_is_attached(inputs):
    seat = handoff.Handoff()
    for one in inputs:
        try:
            effects = seat.step(one)
        except IllegalInput:
            continue
        if any(isinstance(effect, handoff.Establish) for effect in effects):
            assert isinstance(one, handoff.Claimed)


@examples(20)
@given(strategies.boards(nodes=3, seats=6))
def no_held_seat_is_taken(board):
    held = {place.handle for place in board.places if place.holder}
    assert not held & set(fair_shares(board).take)


@examples(10)
@given(st.data())
def every_strategy_draws(data):
    session = steps.Passed | steps.Stopped | steps.Applied | steps.Answered | steps.Unheard
    assert isinstance(data.draw(strategies.session_steps()), session | steps.Rivalled)
    assert isinstance(data.draw(strategies.fleet_steps(kinds=(steps.Died,))), steps.Died)
    assert isinstance(data.draw(strategies.timings()), Timing)
    assert data.draw(strategies.leases("seat:dev")).resource == "seat:dev"
    assert data.draw(strategies.decisions(kinds=("crash",))).kind == "crash"
    assert isinstance(data.draw(strategies.takes("dev")), handoff.Take)
    assert isinstance(data.draw(strategies.give_ups()), handoff.GiveUp)
    assert isinstance(data.draw(strategies.fences()), handoff.Fence)
    assert data.draw(strategies.node_ids(2)) in ("n1", "n2")
    assert isinstance(data.draw(strategies.labels()), dict)
    assert isinstance(data.draw(strategies.demands()).labels, tuple)
    assert isinstance(data.draw(strategies.session_inputs(leaves=False)), lease.Input)
    fleet = steps.Joined | steps.Died | steps.Closed | steps.Opened | steps.Labelled
    for step in data.draw(strategies.fleet_plans()):
        assert isinstance(step, fleet | steps.Ordered | steps.Heard | steps.Turned | steps.Passed)


kept_promises()
broken_promise()
assert campaign.play(campaign.Task(1, "swarm", 6.0)).violations == ()
small_plans_are_survived()
an_unconfirmed_session_ends()
only_a_claimed_seat_is_attached()
no_held_seat_is_taken()
every_strategy_draws()
