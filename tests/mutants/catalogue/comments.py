"""Faults that take a person's comment for what it does not mean."""

from __future__ import annotations

from crewlet.features.approvals import answers, chat, grammar
from crewlet.features.checks import comments
from crewlet.features.checks.machine import approvals, thread
from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.people import holds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("comments")
STORY = "tests/stories/test_comments.py::test_"
STOPPED = "tests/stories/test_stopped_work.py::test_"
THREADS = "tests/checks/test_thread.py::test_a_short_comment_is_for_the_node_only_in_a_quiet_thread"


@TIER.fault(f"{STORY}a_yes_to_the_agents_question_merges_nothing", lines=(1501,))
def every_thread_is_quiet(patch: Patches) -> None:
    """A yes to "Shall I fix that?" merges the broken commit."""
    patch.set(thread, "_is_quiet", lambda row, whole, earlier, person: True)


@TIER.fault(
    "tests/stories/test_chats.py::test_a_yes_to_the_agents_question_goes_to_the_agent_each_time",
    lines=(1509,),
)
def every_chat_is_quiet(patch: Patches) -> None:
    """In a chat, a yes to "Shall I fix that?" merges the broken commit."""
    patch.set(chat, "merges", lambda yes, last, offered_for, *, is_next: True)


@TIER.fault("tests/stories/test_consent.py::test_a_colleagues_review_lifts_no_hold", lines=(1535,))
def a_review_lifts_any_hold(patch: Patches) -> None:
    """A colleague's "LGTM" merges work that its owner has asked to hold."""
    patch.set(approvals, "may_be_held", lambda row, reviewer, remarks: False)
    patch.set(approvals, "standing", lambda row, remarks, approvals: [])


@TIER.fault(f"{STOPPED}auto_asks_if_the_agent_claims_what_a_person_has_set_back", lines=(1760,))
def a_claim_ends_a_stop(patch: Patches) -> None:
    """An agent merges the commit that a person has set back, by calling it finished again."""
    patch.set(Landing, "is_stopped", property(lambda row: False))


@TIER.fault(THREADS, lines=(1503,))
def a_go_ahead_counts_for_any_commit(patch: Patches) -> None:
    """A go-ahead merges a commit that its writer cannot have seen."""
    patch.set(thread, "was_shown", lambda row, at: True)


@TIER.fault(f"{STORY}a_person_who_may_be_a_writer_stops_a_merge[review]", lines=(1504,))
def an_unknown_person_is_a_stranger(patch: Patches) -> None:
    """On Gitea, the node merges past the objection of a colleague without a role."""
    patch.set(holds, "_of_unknown_people", lambda judged: [])


@TIER.fault("tests/approvals/test_grammar.py::test_the_whole_comment_decides[words]", lines=(1500,))
def a_comment_for_a_colleague_approves(patch: Patches) -> None:
    """The comment "@bob approve" merges the work."""
    patch.set(grammar, "_is_for_others", lambda own, quoted, names, own_posts: False)


@TIER.fault(
    f"{STORY}a_yes_that_only_its_request_has_recorded_starts_no_turn",
    "tests/approvals/test_conversation.py::test_a_verdict_that_is_delivered_again_reaches_no_turn",
    lines=(1508,),
)
def an_answer_is_read_twice(patch: Patches) -> None:
    """After a crash, the agent gets the yes that has answered a request as a new message."""
    for module in (answers, comments):
        patch.set(module, "verdict_from", lambda event, run: None)
