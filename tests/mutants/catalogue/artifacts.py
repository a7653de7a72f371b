"""Faults of artifacts and of shared tables."""

from crewlet.features.artifacts.files import names
from crewlet.features.artifacts.tables import apply
from crewlet.web.artifacts.tickets import Tickets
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


@TIER.fault(
    f"{TESTS}/test_data.py::"
    "test_a_claim_guards_its_row_until_it_expires_and_is_then_given_out_again",
    lines=(235,),
)
def claim_guards_nothing(patch: Patches) -> None:
    """Another seat can change a claimed row."""
    patch.set(apply._Write, "_check_claim", lambda self, entry: None)


@TIER.fault(
    f"{TESTS}/test_artifacts.py::"
    "test_a_ticket_opens_one_version_on_any_node_until_its_session_or_its_hour_ends",
    lines=(235,),
)
def ticket_outlives_its_session(patch: Patches) -> None:
    """A ticket still opens its files after the logout."""

    async def is_live(self: Tickets, grant: object) -> bool:
        return True

    patch.set(Tickets, "_is_live", is_live)
