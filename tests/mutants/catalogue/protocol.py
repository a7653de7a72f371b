"""Faults in how a node treats nodes of a lower protocol."""

from actors.machines.lease_cache import LeaseCache
from actors.machines.protocol import StartCheck
from tests.mutants.mutant import Patches, Tier

TIER = Tier("protocol")

RUNNING = "tests/actors/fleet/test_older_nodes.py::test_"
STARTING = "tests/node/test_older_nodes.py::test_"


@TIER.fault(
    RUNNING + "free_seats_are_claimed_only_after_the_older_node_is_gone[stops]",
    RUNNING + "no_singleton_is_claimed_beside_an_older_node",
    RUNNING + "a_seat_that_is_sent_to_the_newer_node_is_not_claimed",
    lines=(283,),
)
def claims_beside_an_older_node(patch: Patches) -> None:
    """The protocol is checked only at start, so an older node that joins later is missed."""
    patch.set(LeaseCache, "older_peers", lambda cache, node, protocol, now: [])


@TIER.fault(
    STARTING + "a_start_beside_a_live_older_node_is_refused_and_stores_nothing", lines=(283,)
)
def older_node_is_presumed_dead(patch: Patches) -> None:
    """The start check does not wait for a renewal, and ends the lease of a live node."""
    patch.set(StartCheck, "_lapses_at", lambda check, row: float("-inf"))
