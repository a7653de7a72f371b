"""Faults between a caller and a state log: levels, refusals and operation ids."""

from typing import Any

from msgspec.structs import replace

from crewlet.agents.calls import execution
from crewlet.agents.calls.write_rules import Make, decide_write
from crewlet.storage.statelog.surfaces import SURFACES
from tests.mutants.mutant import Patches, Tier

TIER = Tier("log-callers")

_TESTS = "tests/storage/statelog/test_service.py::"


@TIER.fault(
    f"{_TESTS}test_tools_read_at_linearizable_and_take_no_level_seat_or_author", lines=(230,)
)
def assistant_reads_stale(patch: Patches) -> None:
    """An operator's assistant decides from a copy that may lag."""
    patch.item(SURFACES, "operator", replace(SURFACES["operator"], default="stale"))


@TIER.fault(
    f"{_TESTS}test_a_turn_that_loses_an_answer_and_moves_to_another_node_writes_nothing_twice",
    lines=(257,),
)
def rerun_gets_a_new_operation_id(patch: Patches) -> None:
    """A write whose answer was lost is sent again under another id."""

    def decide(
        tool: Any, digest: Any, writes: Any, was_told: Any, most: Any, tools: Any, *, by_code: bool
    ) -> Any:
        decision = decide_write(tool, digest, writes, was_told, most, tools, by_code=by_code)
        return Make() if isinstance(decision, Make) else decision

    patch.set(execution, "decide_write", decide)
