"""Faults in metrics and alarms."""

from typing import Any

from crewlet.features.monitoring.alarms import feature as alarms
from crewlet.features.monitoring.telemetry import gauges
from tests.mutants.mutant import Patches, Tier

TIER = Tier("metrics")


@TIER.fault(
    "tests/features/monitoring/telemetry/test_metrics.py"
    "::test_a_sum_over_nodes_counts_everything_once_also_after_a_node_has_left",
    lines=(471,),
)
def every_node_reports_for_the_fleet(patch: Patches) -> None:
    """Each node reports the dead letters and the seats without a node, so sums are too high."""

    async def always(fleet: Any, node_id: str) -> bool:
        return True

    patch.set(gauges, "reports_for_fleet", always)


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
