"""Faults of waits and steps: lost signals and results, repeated effects, and missing undos."""

from typing import Any

from crewlet.agents.calls import execution
from crewlet.turns.durable import undo, waits
from crewlet.turns.runs.waiting import WaitingRuns
from tests.mutants.mutant import Patches, Tier

TIER = Tier("waits")


def durable(test: str) -> str:
    return f"tests/turns/durable/test_{test}"


@TIER.fault(
    durable(
        "signals.py::test_a_task_waits_for_a_signal_through_a_restart_and_has_its_own_text[memory]"
    ),
    lines=(3600,),
)
def signal_wakes_nobody(patch: Patches) -> None:
    """The seat's owner ignores that a wait's value has come, so the task waits until its time."""

    async def nothing(runs: WaitingRuns, handle: str, task: str, row: str) -> None:
        return None

    async def unread(runs: WaitingRuns, key: Any, *, reads: bool) -> None:
        return None

    patch.set(WaitingRuns, "look", nothing)
    patch.set(WaitingRuns, "_try", unread)


@TIER.fault(
    durable("signals.py::test_a_sleep_counts_from_the_first_attempt_that_came_there[memory]"),
    lines=(3602,),
)
def sleep_begins_anew(patch: Patches) -> None:
    """The end of a sleep is not stored, so each attempt sleeps for the whole time."""

    async def unstored(journal: Any, steps: Any, name: str, new: Any) -> Any:
        return new

    patch.set(waits, "_start", unstored)


@TIER.fault(
    durable(
        "undo.py::test_a_cancel_undoes_each_finished_step_once_and_the_latest_first[wait-memory]"
    ),
    lines=(3605,),
)
def cancel_undoes_nothing(patch: Patches) -> None:
    """A cancelled task ends without the undos of its steps."""

    def none(steps: Any) -> list[str]:
        return []

    patch.set(undo, "to_undo", none)


@TIER.fault(durable("rules.py::test_a_tool_call_belongs_to_its_step[memory]"), lines=(3607,))
def tool_calls_match_across_steps(patch: Patches) -> None:
    """A tool call is taken for the repeat of an equal one in another step, and is not made."""

    def all_of(writes: Any, step: str, *, by_code: bool) -> list[Any]:
        return list(writes)

    patch.set(execution, "in_scope", all_of)
