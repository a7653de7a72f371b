"""Faults of approvals and of the loop guard."""

from typing import Any

from msgspec.structs import replace

from crewlet.features.approvals import answers, grammar, loop_guard
from crewlet.inbound.acts import act_of
from tests.mutants.mutant import Patches, Tier

TIER = Tier("approvals")

APPROVALS = "tests/features/approvals/test_approvals.py::test_"
TALK = "tests/features/approvals/test_conversation.py::test_"
LOOPS = "tests/features/approvals/test_loop_guard.py::test_"


@TIER.fault(
    f"{APPROVALS}only_the_command_of_an_approver_in_the_conversation_approves", lines=(292,)
)
def a_strangers_yes_approves(patch: Patches) -> None:
    """The sender of a "yes" is not checked."""

    def by_ada(event: Any, company: Any, *, if_said: bool = False) -> Any:
        act = act_of(event, company, if_said=if_said)
        return act and replace(act, person="ada")

    patch.set(answers, "act_of", by_ada)


@TIER.fault(f"{LOOPS}a_loop_over_two_nodes_is_held_in_its_conversation_only", lines=(296,))
def the_loop_guard_counts_nothing(patch: Patches) -> None:
    """Wakes by agents are not counted, so two agents answer each other for ever."""
    patch.set(loop_guard, "counted", lambda causes, wakes, limit: ([], True))


@TIER.fault(
    "tests/features/approvals/test_rules.py::test_a_quoted_or_conditional_yes_is_none", lines=(292,)
)
def a_quoted_yes_approves(patch: Patches) -> None:
    """Only the marks of a quote are removed, so its words count as the approver's."""
    patch.set(grammar, "own_and_quoted", lambda said: (said.lstrip("> "), ""))


@TIER.fault(f"{TALK}one_loop_makes_one_question_and_its_yes_resumes_both_seats", lines=(296,))
def each_seat_of_a_loop_asks(patch: Patches) -> None:
    """The seat that asks is not read from the row."""
    read = loop_guard._causes_and_asker
    patch.set(loop_guard, "_causes_and_asker", lambda row: (read(row)[0], None))
