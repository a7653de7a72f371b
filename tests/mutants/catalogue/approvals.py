"""Faults of approvals and of the loop guard."""

from typing import Any

from msgspec.structs import replace

from crewlet.features.approvals import answers, grammar, loop_guard, wording
from crewlet.features.approvals.approvals import Approvals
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


@TIER.fault(
    f"{APPROVALS}the_rerun_of_a_turn_keeps_the_approval_and_a_later_turn_does_not", lines=(293,)
)
def an_approval_is_never_used_up(patch: Patches) -> None:
    """The use of an approval is not stored, so a later turn makes the call again."""

    async def unrecorded(approvals: Approvals, turn: Any, run: Any, key: str) -> bool:
        return True

    patch.set(Approvals, "_mark", unrecorded)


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


@TIER.fault(f"{TALK}an_approver_is_told_the_step_once_and_after_each_failed_command", lines=(297,))
def an_unclear_answer_gets_no_reply(patch: Patches) -> None:
    """An approver who wrote "LGTM" believes that the call is decided."""
    patch.set(answers, "_is_told", lambda run, act: False)


@TIER.fault(f"{TALK}a_question_its_reminder_and_its_verdict_wake_no_other_follower", lines=(298,))
def a_question_wakes_the_followers(patch: Patches) -> None:
    """A posted question is taken for an agent's comment."""
    patch.set(wording, "has_notice_mark", lambda handle, said: False)


@TIER.fault(f"{TALK}one_loop_makes_one_question_and_its_yes_resumes_both_seats", lines=(296,))
def each_seat_of_a_loop_asks(patch: Patches) -> None:
    """The seat that asks is not read from the row."""
    read = loop_guard._causes_and_asker
    patch.set(loop_guard, "_causes_and_asker", lambda row: (read(row)[0], None))
