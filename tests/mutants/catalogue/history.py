"""Faults of the fleet's history."""

from crewlet.storage.history import scatter
from tests.mutants.mutant import Patches, Tier

TIER = Tier("history")

NAMED = (
    "tests/storage/history/test_coverage.py::"
    "test_every_read_names_silent_old_and_broken_nodes_within_two_seconds"
)


@TIER.fault(NAMED, lines=(189, 190))
def a_silent_node_counts_as_empty(patch: Patches) -> None:
    """A node that does not answer is taken to have no events, so the answer looks complete."""
    patch.set(scatter, "_missing", lambda code, error: scatter.Reply(version=scatter.VERSION))
