"""Faults of the event store: it takes the broker's room, or never gets lost events back."""

from crewlet.storage.event_store import writer
from tests.mutants.mutant import Patches, Tier

TIER = Tier("record")

FULL = (
    "tests/storage/event_store/test_trouble.py::"
    "test_on_a_full_disk_the_store_gives_way_first_and_is_refilled_later"
)


@TIER.fault(FULL, lines=(182,))
def the_store_fills_the_disk(patch: Patches) -> None:
    """The store writes on until the broker's reserve is reached."""
    patch.set(writer, "needed", lambda space: space.reserve)
