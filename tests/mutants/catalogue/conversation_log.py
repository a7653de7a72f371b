"""Faults of the conversation log: writing calls that are repeated, or made without the seat."""

from typing import Any

from crewlet.agents.conversation.log_store import FencedValues
from crewlet.agents.conversation.transcripts import listing, service, sweeper
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.broker.memory.store import MemoryBucket
from tests.mutants.mutant import Patches, Tier

TIER = Tier("conversation-log")


@TIER.fault(
    "tests/agents/test_log.py::test_a_node_that_lost_its_seat_begins_no_call_and_changes_no_row",
    lines=(311,),
)
def the_log_is_not_fenced(patch: Patches) -> None:
    """Rows are written without the seat's fence, so a node that lost the seat begins a call."""
    real = FencedValues.__init__

    def unfenced(rows: FencedValues, store: Any, bucket: Any, fence: Any = None) -> None:
        real(rows, store, bucket)

    patch.set(FencedValues, "__init__", unfenced)


TRANSCRIPTS = "tests/agents/test_transcripts.py::"


@TIER.fault(
    f"{TRANSCRIPTS}test_a_conversation_keeps_one_key_however_many_turns_and_rounds_it_had",
    lines=(400,),
)
def folded_rows_stay(patch: Patches) -> None:
    """Open rows are not erased after their fold, so each of them keeps its subject."""
    patch.set(Transcripts, "erase_later", lambda transcripts, erasures: None)


@TIER.fault(f"{TRANSCRIPTS}test_an_erasure_spares_the_rows_of_the_next_turn", lines=(400,))
def an_erasure_takes_later_rows(patch: Patches) -> None:
    """All open rows of a conversation are erased, also the `begun` row of its next turn."""
    real = MemoryBucket.erase
    patch.set(
        MemoryBucket, "erase", lambda shelf, selection, through: real(shelf, selection, 2**62)
    )


@TIER.fault(
    f"{TRANSCRIPTS}test_a_reader_with_an_outdated_last_segment_still_finds_the_rows", lines=(400,)
)
def folded_rows_are_erased_at_once(patch: Patches) -> None:
    """A reader that got its last segment from a deposed leader misses a whole turn."""
    patch.set(service, "ERASE_AFTER_S", 0.0)


@TIER.fault(
    f"{TRANSCRIPTS}test_the_retention_ends_finished_turns_and_spares_unfinished_ones",
    lines=(402,),
)
def an_unfinished_turn_has_the_short_retention(patch: Patches) -> None:
    """A turn that waits for a person loses its log, and then repeats its writes."""
    erase = sweeper.erase_ended_copies

    async def blind(store: Any, open_ids: Any, now: Any) -> set[str]:
        return await erase(store, (), now)

    patch.set(sweeper, "erase_ended_copies", blind)


@TIER.fault(f"{TRANSCRIPTS}test_a_page_of_logs_reads_little_of_a_large_store", lines=(403,))
def a_page_has_every_log(patch: Patches) -> None:
    """The listing reads all of a seat's logs before it returns the first."""
    real = listing.newest_first

    async def all_first(store: Any, bucket: Any, selection: str, before: int = 0) -> Any:
        for entry in [one async for one in real(store, bucket, selection, before)]:
            yield entry

    patch.set(listing, "newest_first", all_first)
