"""Faults of the model loop."""

from __future__ import annotations

from crewlet.agents import calls, history, loop
from crewlet.agents.log import ConversationLog
from tests.mutants.mutant import Patches, Tier

TIER = Tier("loop")


def case(name: str) -> str:
    return f"tests/loop/test_loop.py::test_{name}"


@TIER.fault(case("limits_count_all_attempts"), lines=(331,))
def limits_restart_with_each_attempt(patch: Patches) -> None:
    """Each outage renews a turn's limits, so a flaky provider multiplies its cost."""
    patch.set(loop, "progress_in", lambda messages: None)


@TIER.fault(case("mail_cannot_close_its_fence"), lines=(332,))
def messages_have_a_fixed_delimiter(patch: Patches) -> None:
    """A comment closes the tag around it and goes on as an operator's note."""
    patch.set(history, "fenced", lambda text: f"Data:\n<data-0>\n{text}\n</data-0>")


@TIER.fault(case("a_tool_is_not_called_with_unreadable_arguments"), lines=(330,))
def broken_arguments_become_empty(patch: Patches) -> None:
    """A writing call whose JSON is broken is made without arguments."""
    patch.set(calls, "_check_readable", lambda call, progress: None)


@TIER.fault(
    "tests/loop/test_compaction.py::test_a_summary_keeps_the_mail_the_notes_and_the_writes",
    lines=(333,),
)
def summary_drops_the_writes(patch: Patches) -> None:
    """After a summary, the model no longer knows that it has commented."""
    patch.set(ConversationLog, "writes_text", lambda log: "")
