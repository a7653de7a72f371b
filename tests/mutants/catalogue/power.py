"""Faults that only a power cut shows."""

from crewlet.agents.workspaces import unflushed
from tests.mutants.mutant import Patches, Tier

TIER = Tier("power")
TESTS = "tests/power/test_workspaces.py"


@TIER.fault(f"{TESTS}::test_only_a_checkout_that_was_in_use_is_set_aside", lines=(1362,))
def a_checkout_is_trusted_after_a_cut(patch: Patches) -> None:
    """The turn goes on with files that the cut has emptied."""
    patch.set(unflushed, "set_aside", lambda checkout, clock, reason: None)
