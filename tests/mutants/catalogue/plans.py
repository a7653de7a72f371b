"""Faults that let work begin before its plan's yes."""

from crewlet.features.landing.checks.turn.finish import _was_asked
from crewlet.features.landing.plans import feature, limits, requests
from tests.mutants.mutant import Patches, Tier

TIER = Tier("plans")
PLANS = "tests/explorers/consent/test_plans.py::test_"


@TIER.fault(f"{PLANS}an_agent_only_reads_until_the_yes_and_then_works", lines=(3810,))
def a_planner_may_run_commands(patch: Patches) -> None:
    """A command that only seems to read can write too."""
    patch.set(limits, "HARMLESS_TOOLS", limits.HARMLESS_TOOLS | {"workspace_run"})


@TIER.fault(f"{PLANS}a_colleague_has_the_same_limits_however_it_is_asked", lines=(3811,))
def a_colleague_of_a_planner_may_write(patch: Patches) -> None:
    """A planner has its work done by asking another agent."""
    real = feature._limit

    async def only_on_its_own_item(host, call, turn):
        is_help = _was_asked(turn)
        return await (call(turn) if is_help else real(host, call, turn))

    patch.set(feature, "_limit", only_on_its_own_item)


@TIER.fault(f"{PLANS}a_yes_does_not_cover_what_another_has_changed", lines=(3816,))
def each_edit_of_a_plan_is_the_approvers(patch: Patches) -> None:
    """A yes accepts a part that a colleague has changed since the plan was shown."""
    patch.set(requests, "_is_edit_of", lambda run, plan, person: True)
