"""Faults of the conversation log: writing calls that are repeated, or made without the seat."""

from __future__ import annotations

from typing import Any

from crewlet.agents.log_store import LogStore
from crewlet.agents.session import _Request
from tests.mutants.mutant import Patches, Tier

TIER = Tier("conversation-log")


@TIER.fault(
    "tests/agents/test_session_on_nodes.py"
    "::test_fifty_crashes_never_double_an_effect_unless_the_model_was_told[script]",
    lines=(312,),
)
def an_unfinished_write_is_repeated(patch: Patches) -> None:
    """A writing call without a result is made again before its caller knows of it."""
    patch.set(_Request, "was_told", lambda request, write: True)


@TIER.fault(
    "tests/agents/test_log.py::test_a_node_that_lost_its_seat_begins_no_call_and_changes_no_row",
    lines=(311,),
)
def the_log_is_not_fenced(patch: Patches) -> None:
    """Rows are written without the seat's fence, so a node that lost the seat begins a call."""
    real = LogStore.__init__

    def unfenced(rows: LogStore, store: Any, handle: str, conversation: str, fence: Any) -> None:
        real(rows, store, handle, conversation, None)

    patch.set(LogStore, "__init__", unfenced)
