"""Faults of the model loop."""

from typing import Any

from crewlet.agents import loop
from crewlet.agents.calls.request import CallRequest
from crewlet.agents.conversation import compaction
from crewlet.agents.conversation.memory import (
    background,
    carry_over,
    dialogue,
    history,
    kept,
    orders,
)
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.framework.domains import tools
from tests.mutants.mutant import Patches, Tier

TIER = Tier("loop")


def case(name: str, file: str = "loop") -> str:
    return f"tests/agents/loop/test_{file}.py::test_{name}"


@TIER.fault(case("mail_cannot_close_its_fence"), lines=(332,))
def messages_have_a_fixed_delimiter(patch: Patches) -> None:
    """A comment closes the tag around it and goes on as an operator's note."""
    patch.set(history, "as_data", lambda text: f"Data:\n<data-0>\n{text}\n</data-0>")


@TIER.fault(
    "tests/agents/loop/test_compaction.py::test_a_summary_keeps_the_mail_the_notes_and_the_writes",
    lines=(333,),
)
def summary_drops_the_writes(patch: Patches) -> None:
    """After a summary, the model no longer knows that it has commented."""
    patch.set(ConversationLog, "writes_text", lambda log: "")


@TIER.fault(
    case("a_crash_among_equal_writes_repeats_none_and_a_replay_says_so[4]", "results"), lines=(313,)
)
def a_logged_result_counts_as_delivered(patch: Patches) -> None:
    """A crash between a write's result and its message makes the write again."""
    patch.set(CallRequest, "was_told", lambda request, write: write.result_position > 0)


@TIER.fault(case("an_empty_answer_gets_another_round[empty0]", "results"), lines=(335,))
def an_empty_answer_is_silence(patch: Patches) -> None:
    """The turn is acknowledged, and the person who asked gets nothing."""

    async def silent(running: Any) -> Any:
        return await running._finish("")

    patch.set(loop.ModelLoop, "_on_silence", silent)


@TIER.fault(case("only_the_latest_images_are_sent[100-8]", "results"), lines=(336,))
def images_vanish_without_a_note(patch: Patches) -> None:
    """The model believes that it can still see an old screenshot."""
    patch.set(compaction, "without_images", lambda message: {**message, "crewlet": {}})


@TIER.fault(case("a_fixed_prompt_that_cannot_fit_holds_the_seat[tools]", "context"), lines=(337,))
def a_small_context_is_the_messages_fault(patch: Patches) -> None:
    """Each message to a seat whose tools do not fit becomes a dead letter."""
    patch.set(compaction, "fixed_prompt_error", lambda parts, context_tokens, cause: cause)


@TIER.fault(
    "tests/storage/statelog/test_placeholders.py::test_placeholders_change_nothing_of_an_item",
    lines=(338,),
)
def a_placeholder_erases(patch: Patches) -> None:
    """A model that fills unused arguments with null erases an item's fields."""
    patch.set(tools, "without_placeholders", lambda arguments, required, *, writes: arguments)


OLD = "tests/agents/conversation/test_old_instructions.py::test_"
LATER = "tests/agents/conversation/test_later_turns.py::test_"


@TIER.fault(f"{LATER}a_correction_during_a_turn_stays_an_order", lines=(1900,))
def a_fold_drops_the_notes(patch: Patches) -> None:
    """Two turns after a correction, the agent follows the first task again."""

    def without_notes(messages: Any) -> Any:
        return [
            one for one in dialogue.said_in(messages) if history.metadata_of(one).kind != "note"
        ]

    patch.set(carry_over, "said_in", without_notes)


@TIER.fault(f"{LATER}a_strangers_remembered_text_stays_fenced", lines=(1901,))
def remembered_text_loses_its_fence(patch: Patches) -> None:
    """A stranger's comment becomes an order by waiting."""

    def trusted(messages: Any) -> Any:
        return [history.with_fields(one, trusted=True) for one in dialogue.said_in(messages)]

    patch.set(carry_over, "said_in", trusted)


@TIER.fault(f"{LATER}compaction_keeps_the_task_and_its_correction[failed]", lines=(1902,))
def compaction_keeps_only_the_last_message(patch: Patches) -> None:
    """After a failed summary, only "Go on" is left."""
    patch.set(compaction, "fit_dialogue", lambda said, room, since=None: said[-1:])


@TIER.fault(f"{LATER}a_seat_without_tools_reads_on_in_a_gap", lines=(1903,))
def a_gap_is_not_named(patch: Patches) -> None:
    """The model takes a part of the conversation for all of it."""
    patch.set(kept, "GAP", "")


@TIER.fault(f"{LATER}a_declined_comment_during_a_turn_is_not_read_again", lines=(1905,))
def a_thread_brings_a_declined_text_back(patch: Patches) -> None:
    """One comment fails each later turn of its item."""
    patch.set(background, "_refused_text", lambda state: "")


@TIER.fault(
    "tests/agents/conversation/test_read_again.py::test_a_persons_name_or_text_lifts_no_fence",
    lines=(1904,),
)
def all_that_is_read_again_is_an_order(patch: Patches) -> None:
    """After a gap, the agent obeys a guest's comment."""
    patch.set(orders, "words_of", lambda notes, id, text: text)


@TIER.fault(
    f"{OLD}after_a_persons_edit_the_earlier_text_no_longer_holds[body-description]", lines=(2201,)
)
def an_edit_takes_nothing_back(patch: Patches) -> None:
    """The description that a person has replaced stays the only instruction."""
    patch.set(background, "_edit_notices", lambda state, item: [])


@TIER.fault(
    f"{OLD}instructions_that_have_lost_their_answers_are_said_to_be_answered", lines=(2202,)
)
def old_tasks_look_open(patch: Patches) -> None:
    """A hundred finished tasks stand in one message, without their answers."""
    patch.set(kept, "_end_of_unanswered", lambda said, kept: 0)


@TIER.fault(
    "tests/agents/conversation/test_room.py::test_six_look_ups_finish_after_forty_messages[limit0-120]",
    lines=(2203,),
)
def the_history_ignores_the_limits(patch: Patches) -> None:
    """After a long chat, a short job ends at `max_tokens`."""
    patch.set(carry_over, "room_for", lambda affordable, latest: kept.MAX_BYTES)
