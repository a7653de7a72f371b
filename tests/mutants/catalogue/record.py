"""Faults of the event store: it takes the broker's room, or never gets lost events back."""

from crewlet.storage.event_store import writer
from crewlet.storage.event_store.gaps import Gaps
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


@TIER.fault(FULL, lines=(182,))
def dropped_events_are_not_refilled(patch: Patches) -> None:
    """Events that were dropped on a full disk stay missing, although the broker has them."""
    patch.set(Gaps, "refill_from", lambda gaps, since: None)
