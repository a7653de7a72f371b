"""Faults of erasures, of backlogs, and of the checks of stored files."""

from typing import Any

from actors.machines.backlogs import Backlogs
from crewlet.agents.conversation import copies
from crewlet.broker.jetstream import following
from crewlet.broker.server.blocks import Block
from crewlet.features.artifacts.files import apply
from crewlet.node.erasure import index, pace
from crewlet.node.erasure.service import Erasures
from crewlet.node.erasure.work import WorkRows
from crewlet.storage import sqlite
from crewlet.storage.event_store import erasure
from crewlet.storage.name_index import NameIndex
from tests.mutants.mutant import Patches, Tier

TIER = Tier("erasure")

COST = "tests/node/erasure/test_cost.py::test_"
WITHOUT_EVENTS = "tests/node/erasure/test_without_events.py::test_"
DAMAGED = "tests/broker/test_damaged_files.py::test_"


@TIER.fault(
    f"{WITHOUT_EVENTS}a_conversation_is_found_without_its_events[code-no event]", lines=(3950,)
)
def tasks_are_found_only_by_events(patch: Patches) -> None:
    """After a restore without events, an erasure says `done` and leaves the answers."""

    async def none(rows: WorkRows, scope: Any) -> list[Any]:
        return []

    patch.set(WorkRows, "read", none)


@TIER.fault(
    f"{WITHOUT_EVENTS}it_is_not_done_while_a_reader_keeps_the_texts_in_an_event_file", lines=(3951,)
)
def a_busy_checkpoint_counts(patch: Patches) -> None:
    """The result is `done` while another reader keeps the old pages."""
    patch.set(erasure, "_empty_write_ahead_log", lambda db: db.pragma("wal_checkpoint") and None)


@TIER.fault(
    "tests/node/erasure/test_overlap.py::"
    "test_a_new_conversation_is_answered_without_the_lesson_while_a_reader_waits",
    lines=(3952,),
)
def an_erasure_holds_the_whole_seat(patch: Patches) -> None:
    """All customers of a seat wait while one's lesson is erased."""
    patch.set(Erasures, "_holds_all_turns", lambda erasures, one, handle: handle in one.row.held)


@TIER.fault(
    f"{COST}it_reads_only_its_own_events_and_rows_also_after_a_restart_and_without_events",
    lines=(3955,),
)
def the_index_forgets_its_place(patch: Patches) -> None:
    """Each erasure reads the node's whole history."""

    async def none(file: NameIndex) -> dict[str, bytes]:
        return {}

    patch.set(index.NameIndex, "cursors", none)


@TIER.fault(
    "tests/features/knowledge/learning/test_copies.py::"
    "test_no_piece_of_a_copy_stays_and_a_repeat_changes_nothing",
    lines=(3956,),
)
def a_copy_has_only_its_first_tag(patch: Patches) -> None:
    """The end of a copy stays once a long result has lost its middle."""
    patch.set(copies, "between_tags", lambda kind, id, text: f"<{kind}:{id}>{text}")


@TIER.fault(
    f"{COST}an_index_that_is_ahead_of_a_restored_broker_or_damaged_is_built_again", lines=(4100,)
)
def the_index_trusts_a_restored_broker(patch: Patches) -> None:
    """The index skips the turns that a restored broker has stored at positions that were read."""
    extent_of = following.extent_of

    async def trusting(api: Any, bucket: Any, known: Any) -> Any:
        now, _ = await extent_of(api, bucket, known)
        return now, now.last >= known.last

    patch.set(following, "extent_of", trusting)


@TIER.fault(
    "tests/actors/consumer/test_backlogs.py::test_memory_does_not_grow_with_a_backlog",
    lines=(3981,),
)
def a_backlog_is_handed_out(patch: Patches) -> None:
    """A skipped conversation's messages are fetched all the same, and fill the memory."""
    patch.set(Backlogs, "add", lambda backlogs, conversation, previous, position: False)


@TIER.fault(
    f"{DAMAGED}a_node_starts_with_a_wrong_byte_in_each_file_and_repeats_no_step", lines=(3982,)
)
def a_wrong_byte_is_not_repaired(patch: Patches) -> None:
    """One flipped bit loses a waiting message, or stops the start."""
    patch.set(Block, "repaired", lambda block, start, size, crc: None)


@TIER.fault(
    f"{DAMAGED}a_wrong_byte_in_a_value_of_a_sqlite_file_is_named_and_never_served", lines=(4101,)
)
def pages_without_checksums(patch: Patches) -> None:
    """An item is shown with a text that a flipped bit has changed."""
    patch.set(sqlite, "CHECKSUM_BYTES", 0)


@TIER.fault(
    "tests/features/supervision/board/test_attachments.py::"
    "test_a_purge_deletes_the_attachments_that_no_other_item_links",
    lines=(875,),
)
def purged_attachments_stay_for_a_day(patch: Patches) -> None:
    """A backup after the purge of an item still has its attachments."""
    patch.set(apply, "_END_GRACE_SQL", "SELECT ?1, ?2")


@TIER.fault(
    "tests/node/erasure/test_pace.py::"
    "test_a_busy_node_erases_one_task_at_a_time_and_pauses[0-1-0.7]",
    lines=(4103,),
)
def an_erasure_never_gives_way(patch: Patches) -> None:
    """Each write of another customer's turn waits behind 16 deletions."""
    patch.set(pace, "BUSY_S", 0.0)
