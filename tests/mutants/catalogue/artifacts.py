"""Faults of artifacts and of shared tables."""

from crewlet.features.artifacts.files import names
from tests.mutants.mutant import Patches, Tier

TIER = Tier("artifacts")

TESTS = "tests/features/artifacts"


@TIER.fault(
    f"{TESTS}/test_collector.py::test_an_old_blob_stays_for_a_day_after_its_last_name_has_gone",
    lines=(235,),
)
def blob_without_grace(patch: Patches) -> None:
    """A blob is deleted an hour after its purge, under a backup that still needs it."""
    patch.set(names, "GRACE_US", names.HOUR_US)
