"""Faults that take a person's comment for what it does not mean."""

from crewlet.features.approvals import answers, grammar
from crewlet.features.approvals.grammar import APPROVE
from crewlet.features.landing.checks.consent import comments
from crewlet.features.landing.checks.judging import findings
from crewlet.features.landing.checks.lineage import read_cache
from crewlet.features.landing.checks.machine import approvals, stops
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.recording import mentions
from crewlet.features.landing.forge import copying
from crewlet.features.work.tracker import fields
from crewlet.framework.operation import Operation
from tests.mutants.mutant import Patches, Tier

TIER = Tier("comments")
STORY = "tests/stories/test_comments.py::test_"
STOPPED = "tests/stories/test_stopped_work.py::test_"
WORDS = "tests/stories/test_words.py::test_"


@TIER.fault(
    f"{STORY}a_yes_to_the_agents_question_merges_nothing",
    "tests/stories/test_chats.py::test_words_go_to_the_agent_and_renew_the_request[slack]",
    lines=(1501, 1509),
)
def a_sentence_is_a_yes(patch: Patches) -> None:
    """A yes to "Shall I fix that?" merges the broken commit."""
    patch.set(grammar, "_without_mentions_of", lambda names, said: said.replace("yes", APPROVE))


@TIER.fault(f"{WORDS}words_that_wait_in_the_mailbox_make_auto_ask", lines=(2554,))
def the_mailbox_is_not_read(patch: Patches) -> None:
    """`auto` merges over a "Please wait" that has come during the turn."""

    async def nothing(broker, mailbox, most, after=0):
        for message in ():
            yield message

    patch.set(read_cache, "waiting_in", nothing)


@TIER.fault("tests/stories/test_consent.py::test_a_colleagues_review_lifts_no_hold", lines=(1535,))
def a_review_lifts_any_hold(patch: Patches) -> None:
    """A colleague's "LGTM" merges work that its owner has asked to hold."""
    patch.set(Landing, "needs_approver", property(lambda row: False))
    patch.set(approvals, "standing_objections", lambda row, consent: [])


@TIER.fault(f"{STOPPED}auto_asks_if_the_agent_claims_what_a_person_has_set_back", lines=(1760,))
def a_claim_ends_a_stop(patch: Patches) -> None:
    """An agent merges the commit that a person has set back, by calling it finished again."""
    patch.set(Landing, "is_stopped", lambda row, automerge="": False)
    # The row also keeps it as a reason to ask.
    patch.set(stops, "suspending_auto_merge", lambda row, why="": row)
    patch.set(fields, "HARMLESS", fields.HARMLESS | {"state"})  # and as words


@TIER.fault(f"{STORY}a_person_who_may_be_a_writer_stops_a_merge[review]", lines=(1504,))
def an_unknown_person_is_a_stranger(patch: Patches) -> None:
    """On Gitea, the node merges past the objection of a colleague without a role."""
    patch.set(copying, "_with_uncopied", lambda link, post: link)


@TIER.fault(
    "tests/features/approvals/test_grammar.py::test_the_whole_comment_decides[words]", lines=(1500,)
)
def a_comment_for_a_colleague_approves(patch: Patches) -> None:
    """The comment "@bob crewlet approve" merges the work."""
    patch.set(grammar, "names_in", lambda said: set())


@TIER.fault(
    f"{STORY}a_yes_that_only_its_request_has_recorded_starts_no_turn",
    "tests/features/approvals/test_conversation.py::test_a_verdict_that_is_delivered_again_reaches_no_turn",
    lines=(1508,),
)
def an_answer_is_read_twice(patch: Patches) -> None:
    """After a crash, the agent gets the yes that has answered a request as a new message."""
    for module in (answers, comments):
        patch.set(module, "verdict_from", lambda event, run: None)


@TIER.fault(
    "tests/stories/test_named_items.py::"
    "test_a_message_to_a_paused_agent_holds_the_item_that_it_names",
    lines=(3585,),
)
def a_message_counts_only_in_its_chat(patch: Patches) -> None:
    """ENG-4 merges after "Do not merge ENG-4" to the lead."""
    patch.set(mentions, "keys_in", lambda event, seat, company: {})


@TIER.fault(
    "tests/features/landing/checks/test_lineages.py::"
    "test_a_new_verb_holds_a_merge_unless_it_declares_itself_harmless",
    lines=(3006,),
)
def an_undeclared_verb_is_harmless(patch: Patches) -> None:
    """A person's use of a verb that declares nothing holds no merge."""
    patch.set(Operation, "is_words", property(lambda verb: verb.counts_as == "words"))


@TIER.fault(
    "tests/features/landing/checks/test_unseen_files.py::"
    "test_auto_asks_about_a_file_that_the_agent_has_committed_and_removed",
    lines=(3584,),
)
def only_the_diff_is_judged(patch: Patches) -> None:
    """A file that an agent has committed and removed reaches the base's history unseen."""

    async def none(repository, base, head, merged, changed):
        return []

    patch.set(findings, "unseen_files", none)
