"""Faults in metrics and alarms."""

from typing import Any

from crewlet.features.monitoring.alarms import feature as alarms
from tests.mutants.mutant import Patches, Tier

TIER = Tier("metrics")


@TIER.fault(
    "tests/features/monitoring/alarms/test_fleet.py"
    "::test_a_node_that_does_not_answer_is_named_and_a_stopped_one_is_not",
    lines=(470,),
)
def a_silent_node_has_no_alarms(patch: Patches) -> None:
    """A node that does not answer is taken for a healthy one."""
    ask = alarms._ask

    async def trusting(node: Any, peer: str, caller: Any) -> list[alarms.Report]:
        return await ask(node, peer, caller) or [alarms.Report(())]

    patch.set(alarms, "_ask", trusting)
