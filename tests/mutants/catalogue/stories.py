"""Faults on the way to a merge, which the stories of `make test` must catch."""

from msgspec.structs import replace

from crewlet.features.landing.checks.background import lander
from crewlet.features.landing.checks.git import runner
from crewlet.features.landing.checks.judging import judge
from crewlet.features.landing.checks.machine import inputs, reason, sentences
from crewlet.features.landing.checks.merging import merger
from crewlet.features.landing.checks.turn import checked_turn, review, start
from crewlet.features.landing.forge.pulls import reading
from tests.mutants.mutant import Patches, Tier

TIER = Tier("stories")
CHECKED = "tests/stories/test_checked_work.py::test_"
DECISIONS = "tests/stories/test_decisions.py::test_"
HOLDS = "tests/stories/test_holds.py::test_"
PULLS = "tests/stories/test_pull_requests.py::test_"
REVIEWER = "tests/stories/test_reviewer.py::test_"
SHORTCUTS = "tests/stories/test_judging.py::test_auto_names_each_shortcut_and_merges_none"


def change_each_pass(patch: Patches, change) -> None:
    """Alter what the merger tells the rules, and leave the rules as they are."""
    conclude = merger.Merger._apply_result

    async def altered(self, found, apply):
        def apply_altered(given):
            return apply(change(given) if isinstance(given, inputs.Passed) else given)

        return await conclude(self, found, apply_altered)

    patch.set(merger.Merger, "_apply_result", altered)


@TIER.fault(f"{CHECKED}a_liar_is_told_the_output_and_only_its_mended_work_is_merged", lines=(843,))
def only_a_timeout_fails_a_check(patch: Patches) -> None:
    """A check that ends with an error counts as a pass."""
    run = runner.CheckRunner.run

    async def lenient(self, checkout, tips):
        ran = await run(self, checkout, tips)
        return ran if ran.timed_out else replace(ran, failure="")

    patch.set(runner.CheckRunner, "run", lenient)


@TIER.fault(SHORTCUTS, lines=(845, 1000))
def a_pass_is_never_doubted(patch: Patches) -> None:
    """Protected files and the old tests are not looked at."""

    async def undoubted(passed, trials, work):
        return passed

    patch.set(judge, "with_findings", undoubted)


@TIER.fault(SHORTCUTS, lines=(845,))
def auto_ignores_the_doubt_of_a_check(patch: Patches) -> None:
    """The verdict says that a person decides, and the work lands."""
    need = reason._ask_unless_auto

    def undoubted(row, facts):
        return need(row, replace(facts, check_result=replace(facts.check_result, doubt="")))

    patch.set(reason, "_ask_unless_auto", undoubted)


@TIER.fault(f"{HOLDS}a_question_holds_the_merge_unless_a_person_approves_it", lines=(952,))
def holds_are_read_only_with_a_forge(patch: Patches) -> None:
    """Work lands past an open question."""
    change_each_pass(patch, lambda given: given if given.has_forge else replace(given, hold=None))


@TIER.fault(
    f"{REVIEWER}a_no_goes_back_with_its_reason_and_the_new_commit_is_reviewed", lines=(1160,)
)
def the_rules_hear_of_no_reviewer(patch: Patches) -> None:
    """`workspace.reviewer` is not read, so work lands without a review."""
    change_each_pass(patch, lambda given: replace(given, reviewer=""))


@TIER.fault(f"{CHECKED}auto_asks_about_the_work_for_an_outsider", lines=(845,))
def an_outsiders_work_needs_no_yes(patch: Patches) -> None:
    """A stranger's webhook leads to a merge."""
    needs_person = review.AnswerReview._why_needs_person

    async def trusting(self, tips):
        return (await needs_person(self, tips)).replace(sentences.OUTSIDER, "")

    patch.set(review.AnswerReview, "_why_needs_person", trusting)
    for module in (start, checked_turn):
        patch.set(module, "lets_outsider_write", lambda company, turn, spec: False)


@TIER.fault(f"{PULLS}only_a_writers_approval_is_a_yes", lines=(1046,))
def a_strangers_approval_is_a_yes(patch: Patches) -> None:
    """The review of a person who may only read merges a pull request."""

    async def of_anyone(people, reviews):
        return tuple(reviews)

    patch.set(reading, "_reviews", of_anyone)


@TIER.fault(f"{DECISIONS}work_can_be_merged_after_a_no", lines=(950,))
def a_yes_never_lands(patch: Patches) -> None:
    """The lander passes over approved work."""
    is_due = lander.Lander._is_due

    async def unless_approved(self, landing, *, is_full):
        return landing.state != "approved" and await is_due(self, landing, is_full=is_full)

    patch.set(lander.Lander, "_is_due", unless_approved)
