"""What a seed decides, and how a plan is made smaller."""

from collections import Counter

import pytest

from actors.simulation.fault_injector import FaultInjector
from actors.simulation.fault_plan import (
    KINDS,
    PROFILES,
    Decision,
    Knobs,
    Plan,
    format_decisions,
    plan,
)
from actors.simulation.shrink import shrink


@pytest.mark.parametrize("profile", PROFILES)
def test_a_seed_always_gives_the_same_plan(profile):
    assert plan(3, profile) == plan(3, profile) != plan(4, profile)


def test_swarm_enables_some_kinds_only_and_all_of_them_sometimes():
    kinds = [set(Counter(one.kind for one in plan(seed).decisions)) for seed in range(200)]
    assert all(made < set(KINDS) for made in kinds)
    assert set().union(*kinds) == set(KINDS)


def test_decisions_are_sorted_and_within_the_fault_phase():
    for seed in range(50):
        times = [one.t for one in plan(seed, faults_s=60.0).decisions]
        assert times == sorted(times) and all(0 <= t <= 60 for t in times)


def test_every_kind_can_be_carried_out():
    assert all(hasattr(FaultInjector, f"_{kind}") for kind in KINDS)


def test_shrinking_finds_the_two_that_matter():
    decisions = tuple(Decision(float(n), "crash", n) for n in range(60))
    whole, runs = Plan(1, "swarm", Knobs(), decisions), []

    def fails(smaller: Plan) -> bool:
        runs.append(len(smaller.decisions))
        nodes = {one.node for one in smaller.decisions}
        return {7, 41} <= nodes

    small = shrink(whole, fails)
    assert [one.node for one in small.decisions] == [7, 41]
    assert small.seed == whole.seed and len(runs) < 200


def test_shrinking_ends_with_its_runs():
    decisions = tuple(Decision(float(n), "crash", n) for n in range(60))
    runs = []
    small = shrink(
        Plan(1, "swarm", Knobs(), decisions), lambda p: bool(runs.append(1)) or True, most_runs=3
    )
    assert len(runs) == 3 and len(small.decisions) < 60


def test_a_report_counts_the_decisions_beyond_the_first_thirty():
    decisions = [Decision(float(n), "move", 0) for n in range(6199)]
    first, *shown, last = format_decisions(decisions)
    assert (first, len(shown), last) == ("6199 decisions are enough:", 30, "  and 6169 more")
    assert format_decisions(decisions[:30])[-1] == "    29.000 move n1"
    assert format_decisions(decisions[:1]) == ["1 decision is enough:", "     0.000 move n1"]
