"""Faults of a landing: one or more for each promise of the merge."""

import asyncio

from msgspec.structs import replace

from crewlet.company.sections import workspace
from crewlet.events.ids import new_id
from crewlet.features.landing.checks.machine import (
    inputs,
    landing,
    pull_inputs,
    retries,
    rules,
    transitions,
)
from crewlet.features.landing.checks.merging import base_lock, effects
from crewlet.features.landing.checks.storage import landings
from crewlet.features.landing.checks.turn import review
from crewlet.turns.contract.workspace import Blocker
from crewlet.turns.runs.publication import Publication
from tests.mutants.mutant import Patches, Tier

TIER = Tier("landings")
STEP = "tests/features/landing/checks/test_step.py::test_"
KEEPER = "tests/features/landing/checks/test_controller.py::test_"
RETRIES = "tests/features/landing/checks/test_retries.py::test_"
RULES = "tests/features/landing/checks/test_rules.py::test_"
YES = f"{STEP}without_a_yes_for_this_change_and_base_only_undoubted_work_of_auto_is_pushed"


def before(patch: Patches, kind, change) -> None:
    """Let `change` alter the row and the input of one rule."""
    rule = rules.RULES[kind]
    patch.item(rules.RULES, kind, lambda old, given: rule(*change(old, given)))


def after(patch: Patches, kind, change) -> None:
    """Let `change` make another result from the old row and the new one."""
    rule = rules.RULES[kind]
    patch.item(rules.RULES, kind, lambda old, given: change(old, rule(old, given)))


@TIER.fault(f"{STEP}a_turn_that_lands_its_work_records_one_verdict", lines=(840,))
def a_pass_and_its_merge_are_both_recorded(patch: Patches) -> None:
    """A turn that lands its work has two verdicts."""
    patch.set(rules, "with_check", transitions.with_verdict)


@TIER.fault(f"{STEP}a_claim_survives_a_failure", lines=(841,))
def a_failure_drops_the_claim(patch: Patches) -> None:
    """Mended work stays on its branch."""
    after(patch, inputs.Failed, lambda old, new: transitions.unclaimed(new))


@TIER.fault(f"{STEP}only_claimed_work_is_pushed", lines=(842,))
def unclaimed_work_is_merged(patch: Patches) -> None:
    """Half-done work lands because it passes."""
    patch.set(landing.Landing, "is_proposed", property(lambda self: True))
    patch.set(landing.Landing, "is_claimed", property(lambda self: True))


@TIER.fault(f"{STEP}only_the_head_that_passed_is_pushed", lines=(843,))
def the_pass_of_an_earlier_commit_counts(patch: Patches) -> None:
    """A check that ends after a new push approves the new commit."""

    def for_the_new_head(old, given):
        return old, replace(given, check_result=replace(given.check_result, head=old.head))

    before(patch, inputs.Passed, for_the_new_head)


@TIER.fault(YES, lines=(844,))
def a_yes_outlasts_a_new_commit(patch: Patches) -> None:
    """The agent adds to approved work, and it lands unseen."""
    after(
        patch,
        inputs.Pushed,
        lambda old, new: replace(
            transitions.carried_over(old, new), claimed_commit=new.claimed_commit
        ),
    )


@TIER.fault(YES, lines=(844,))
def a_yes_holds_for_any_base(patch: Patches) -> None:
    """Work that was approved for one branch is merged into another."""
    before(patch, inputs.Decided, lambda old, given: (old, replace(given, base=old.base)))


@TIER.fault(YES, lines=(845,))
def a_new_commit_forgets_the_refusal(patch: Patches) -> None:
    """`auto` lands work that a person has refused, after one more commit."""
    after(
        patch, inputs.Pushed, lambda old, new: replace(new, why_needs_person="", why_auto_asks="")
    )


@TIER.fault(f"{RULES}a_colleague_without_merge_cannot_push_that_base_either", lines=(847,))
def a_seat_may_push_the_base(patch: Patches) -> None:
    """An agent gets round the check with `git push`."""
    patch.set(workspace, "_with_own_branches", lambda spec: spec)


@TIER.fault(f"{KEEPER}the_next_owner_makes_the_effects_that_a_crash_has_left", lines=(848,))
def a_repeated_effect_comments_twice(patch: Patches) -> None:
    """Each try of an effect gets a new id."""
    op_id = effects._op_id
    patch.set(effects, "_op_id", lambda old, *parts: op_id(old, new_id()))


@TIER.fault(f"{STEP}a_merged_branch_keeps_its_diff_and_its_verdict[1]", lines=(849,))
def a_later_turn_erases_the_diff(patch: Patches) -> None:
    """A merged branch no longer differs from the base, and that is recorded."""
    before(patch, inputs.Pushed, lambda old, given: (replace(old, work=given.work), given))


@TIER.fault(f"{RULES}a_request_counts_the_files_beyond_its_limits", lines=(850,))
def a_request_hides_further_files(patch: Patches) -> None:
    """A person approves more than the request names."""
    named = Publication.with_files
    patch.set(Publication, "with_files", lambda self, all: replace(named(self, all), more_files=0))


@TIER.fault(f"{STEP}a_yes_approves_passed_work_also_after_a_no_or_in_a_hold", lines=(951,))
def merge_goes_with_its_request(patch: Patches) -> None:
    """After a no or an expiry, passed work cannot be merged."""
    patch.set(landing, "MERGEABLE_STATES", ("waiting",))


@TIER.fault(f"{STEP}held_work_is_neither_pushed_nor_offered", lines=(952,))
def work_lands_past_a_correction(patch: Patches) -> None:
    """A hold is found and ignored."""
    before(patch, inputs.Passed, lambda old, given: (old, replace(given, hold=None)))


@TIER.fault(f"{STEP}a_claim_from_before_the_news_pushes_nothing", lines=(952,))
def a_claim_outlives_the_news(patch: Patches) -> None:
    """The agent reads "stop", says that it stops, and its work lands."""
    before(patch, inputs.ItemRead, lambda old, given: (old, replace(given, had_updates=False)))


@TIER.fault(f"{STEP}new_work_reopens_a_merged_item", lines=(953,))
def a_fix_to_a_merged_item_is_stranded(patch: Patches) -> None:
    """The item stays closed, so its new work never lands."""
    after(patch, inputs.Pushed, lambda old, new: replace(new, effects=()))


@TIER.fault(f"{RETRIES}a_pass_holds_for_a_day_while_nothing_has_changed[base]", lines=(954,))
def a_pass_is_reused_on_another_base(patch: Patches) -> None:
    """The base gets a tree that no check has seen."""
    still_holds = retries.is_pass_still_valid

    def on_any_base(found, head, base, settings, now):
        return still_holds(found, head, found.base, settings, now)

    patch.set(retries, "is_pass_still_valid", on_any_base)


@TIER.fault(f"{RETRIES}a_check_that_hangs_in_the_queue_lets_the_next_go_first", lines=(956,))
def a_hanging_check_keeps_its_place(patch: Patches) -> None:
    """All other merges wait for its timeout."""
    patch.set(base_lock, "SLOW_CHECK_GRACE_S", 86_400.0)


@TIER.fault(f"{KEEPER}only_the_merged_row_of_an_item_is_kept_for_good", lines=(957,))
def a_verdict_expires(patch: Patches) -> None:
    """An item loses its evidence after 30 days."""
    patch.set(landings, "BY_BRANCH", landings.BY_BRANCH.aged(30 * 86_400.0))
    patch.set(landings, "BY_ITEM", landings.BY_ITEM.aged(30 * 86_400.0))


REVIEW = "tests/features/landing/checks/test_reviewer_rules.py::test_"
NO_YES = f"{REVIEW}no_change_goes_on_without_a_yes_and_no_question_outlasts_its_review"


@TIER.fault(NO_YES, lines=(1161,))
def a_review_holds_for_the_next_commit(patch: Patches) -> None:
    """The reviewer's yes lands a commit that it has not seen."""
    after(patch, inputs.Pushed, lambda old, new: replace(new, agent_review=old.agent_review))


@TIER.fault(NO_YES, lines=(1162,))
def any_end_of_a_review_is_a_yes(patch: Patches) -> None:
    """A no and silence count as the reviewer's yes."""

    def as_yes(old, given):
        return old, replace(given, review=replace(given.review, verdict="yes"))

    before(patch, inputs.Reviewed, as_yes)


@TIER.fault(
    "tests/agents/workspaces/test_following.py::"
    "test_a_checkout_starts_with_the_work_of_a_done_blocker[done-files0]",
    lines=(851,),
)
def a_checkout_lacks_the_work_of_its_blockers(patch: Patches) -> None:
    """An item builds on code that it does not have."""
    patch.set(Blocker, "tip_in", lambda self, refs: ("", ""))


IN_A_PAUSE = "tests/features/landing/checks/test_histories.py::test_green_ci_waits_for_the_resume"
IN_DOUBT = (
    "tests/features/landing/checks/test_histories.py"
    "::test_a_yes_that_words_have_put_in_doubt_merges_nothing_once_they_are_read"
)
NEW_CLAIM = (
    "tests/features/landing/checks/test_histories.py::test_auto_needs_a_new_claim_for_a_new_commit"
)
HISTORY = (
    "tests/features/landing/checks/test_histories.py::"
    "test_work_is_merged_if_and_only_if_it_has_a_reason"
)


@TIER.fault(f"{HISTORY}[auto-push]", lines=(1310,))
def a_pause_ends_the_claim(patch: Patches) -> None:
    """Finished work needs a person after each pause."""
    patch.set(transitions, "PAUSED", "")


@TIER.fault(f"{NEW_CLAIM}[push]", lines=(1311,))
def a_claim_outlasts_a_new_commit(patch: Patches) -> None:
    """The remains of an agent that has given up are merged."""
    after(
        patch,
        inputs.Pushed,
        lambda old, new: replace(new, claimed_commit=old.claimed_commit and new.head),
    )


@TIER.fault(
    "tests/features/landing/checks/test_programs.py::test_a_programs_push_is_no_claim",
    lines=(1312,),
)
def each_answer_is_a_claim(patch: Patches) -> None:
    """An experiment from a chat is merged."""
    patch.set(review.AnswerReview, "_claim_change", lambda self: asyncio.sleep(0, "new"))


@TIER.fault(f"{IN_DOUBT}[refusal]", lines=(1314,))
def a_review_outlasts_a_refusal(patch: Patches) -> None:
    """An approval that the node reads only after a no merges the refused commit."""
    after(patch, inputs.Decided, lambda old, new: replace(new, acts=old.acts))


@TIER.fault(f"{IN_DOUBT}[condition]", lines=(1315,))
def the_condition_of_an_approval_is_ignored(patch: Patches) -> None:
    """An approving review is a yes, whatever its words demand."""

    def unread(old, seen):
        acts = tuple(one for one in seen.consent.acts if not (one.review and one.is_objection))
        words = tuple(one for one in seen.consent.objections if one in acts)
        return old, replace(seen, consent=replace(seen.consent, acts=acts, objections=words))

    for kind in (inputs.Passed, pull_inputs.PullSnapshot):
        before(patch, kind, unread)


@TIER.fault(f"{HISTORY}[auto-push]", IN_A_PAUSE, lines=(1316,))
def auto_merges_during_a_pause(patch: Patches) -> None:
    """Work lands during a release freeze."""
    for kind in (inputs.Passed, pull_inputs.PullSnapshot):
        before(patch, kind, lambda old, given: (old, replace(given, is_paused=False)))
