"""Faults in how a node treats nodes of a lower protocol."""

from actors.machines.protocol import StartCheck
from tests.mutants.mutant import Patches, Tier

TIER = Tier("protocol")

STARTING = "tests/node/test_older_nodes.py::test_"


@TIER.fault(
    STARTING + "a_start_beside_a_live_older_node_is_refused_and_stores_nothing", lines=(283,)
)
def older_node_is_presumed_dead(patch: Patches) -> None:
    """The start check does not wait for a renewal, and ends the lease of a live node."""
    patch.set(StartCheck, "_lapses_at", lambda check, row: float("-inf"))
