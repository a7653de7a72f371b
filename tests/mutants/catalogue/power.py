"""Faults that only a power cut shows."""

from crewlet.agents.workspaces import durable, unflushed
from tests.mutants.mutant import Patches, Tier

TIER = Tier("power")
TESTS = "tests/power/test_workspaces.py"


@TIER.fault(f"{TESTS}::test_the_push_of_a_turns_own_git_is_flushed", lines=(1360,))
def a_push_stays_in_memory(patch: Patches) -> None:
    """The node records a branch whose name has not reached the disk."""
    patch.set(durable, "_flush", lambda folder: None)


@TIER.fault(f"{TESTS}::test_only_a_checkout_that_was_in_use_is_set_aside", lines=(1362,))
def a_checkout_is_trusted_after_a_cut(patch: Patches) -> None:
    """The turn goes on with files that the cut has emptied."""
    patch.set(unflushed, "set_aside", lambda checkout, clock, reason: None)
