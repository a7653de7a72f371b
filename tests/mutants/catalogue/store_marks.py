"""Faults in the check of which server may open a store."""

from crewlet.broker.server import store_mark
from tests.mutants.mutant import Patches, Tier

TIER = Tier("store marks")

TESTS = "tests/broker/test_store_mark.py::"
MARKED = f"{TESTS}test_a_marked_store_opens_only_as_its_member"


@TIER.fault(MARKED, lines=(1610,))
def a_member_starts_alone(patch: Patches) -> None:
    """A member's store opens without its cluster, as a second company."""
    patch.set(store_mark, "check_alone", lambda folder: None)


@TIER.fault(
    MARKED,
    f"{TESTS}test_an_unmarked_store_runs_alone_with_a_warning_and_then_cannot_join",
    lines=(1611,),
)
def any_store_joins(patch: Patches) -> None:
    """A member starts on another member's store, or on one that has run alone."""
    patch.set(store_mark, "has_streams", lambda folder: False)
