"""Faults of issues and pull requests."""

from datetime import timedelta

from msgspec.structs import replace

from crewlet.features.landing.checks.lineage import items
from crewlet.features.landing.checks.machine import approvals, queue, snapshot_rules
from crewlet.features.landing.forge import copying, feature, people, posts, threads
from crewlet.features.landing.forge.vendors import api
from crewlet.features.landing.polling import history
from crewlet.features.work.tracker import fields
from tests.mutants.mutant import Patches, Tier

TIER = Tier("forge")
ISSUES = "tests/features/landing/forge/test_issues.py::test_"
RULES = "tests/features/landing/forge/test_rules.py::test_"
FOLLOWING = "tests/features/landing/forge/test_following.py::test_"
WORD = "tests/stories/test_latest_word.py::test_"
REVIEWS = "tests/guards/merging/test_reviews.py::test_"
KEEPS = f"{RULES}what_keeps_even_approved_work_from_its_merge"


async def ready(value):
    return value


def without_line(patch, line):
    patch.set(
        snapshot_rules,
        "CONDITIONS",
        tuple(one for one in snapshot_rules.CONDITIONS if one is not line),
    )


@TIER.fault(f"{ISSUES}strangers_and_other_labels_cause_no_request", lines=(1041,))
def a_stranger_directs_the_agent(patch: Patches) -> None:
    """Each user of the forge counts as a writer."""
    patch.set(people.People, "access_of", lambda self, login: ready("writer"))


@TIER.fault(
    f"{ISSUES}words_of_a_person_without_a_role_limit_the_tools[ada-reviewer-False]", lines=(1041,)
)
def a_writer_gets_all_tools(patch: Patches) -> None:
    """A person who may only push can have the agent deploy."""
    patch.set(feature, "GUESTS_TOOLS", ())


@TIER.fault(f"{KEEPS}[head]", lines=(1046,))
def an_unchecked_head_is_merged(patch: Patches) -> None:
    """A commit that was pushed after the check is merged under the earlier verdict."""
    without_line(patch, snapshot_rules._new_commits)


@TIER.fault(f"{KEEPS}[unchecked]", lines=(1046,))
def a_pass_on_an_old_base_is_merged(patch: Patches) -> None:
    """The base has moved, and the pull request is not checked again."""
    in_line = queue._enqueued
    patch.set(queue, "_enqueued", lambda row, seen: in_line(row, replace(seen, is_checked=True)))


@TIER.fault(f"{KEEPS}[veto]", lines=(1046,))
def requested_changes_are_ignored(patch: Patches) -> None:
    """The node leaves a writer's objection to the forge, which may merge in spite of it."""
    without_line(patch, snapshot_rules._changes_requested)


@TIER.fault(f"{RULES}ci_must_be_green_in_two_successive_reads", lines=(1046,))
def the_first_green_job_is_enough(patch: Patches) -> None:
    """The node merges before a slower job has appeared."""
    patch.set(snapshot_rules, "MIN_GREEN_TIME", timedelta())


@TIER.fault(f"{RULES}red_ci_without_a_new_commit_asks", lines=(1047,))
def red_ci_wakes_no_agent(patch: Patches) -> None:
    """A failure of CI reaches neither the agent nor a person."""
    without_line(patch, snapshot_rules._red_ci)


@TIER.fault(
    f"{RULES}which_review_is_a_yes[old]", f"{RULES}which_review_is_a_yes[agent]", lines=(1048,)
)
def any_approval_is_a_yes(patch: Patches) -> None:
    """The approval of an agent, or of an earlier commit, merges the work."""
    with_reviews = snapshot_rules.with_review_approval

    def of_any_kind(landing, seen, commits):
        reviews = tuple(
            replace(one, commit=landing.head, is_by_agent=False) for one in seen.reviews
        )
        return with_reviews(landing, replace(seen, reviews=reviews), commits)

    patch.set(snapshot_rules, "with_review_approval", of_any_kind)


@TIER.fault(f"{FOLLOWING}twenty_quiet_pull_requests_cost_few_requests", lines=(1049,))
def each_read_counts_against_the_limit(patch: Patches) -> None:
    """The node sends no ETag, and uses up the token's requests."""
    patch.set(api, "CACHE_BYTES", 0)


@TIER.fault(f"{WORD}a_yes_that_is_read_late_answers_no_later_request", lines=(1313,))
def a_yes_counts_from_its_copy(patch: Patches) -> None:
    """A yes from before a refusal merges the agent's next commit."""
    patch.set(copying.PostCopier, "_open_requests", lambda self: ready([]))
    patch.set(threads, "_as_written", lambda post, link: post)


@TIER.fault(
    f"{REVIEWS}auto_merges_over_no_words_after_an_approval_however_that_has_ended", lines=(1313,)
)
def a_commit_erases_a_wait(patch: Patches) -> None:
    """A person says to wait, the agent commits, and `auto` merges."""
    patch.set(approvals, "_suspend_auto_merge_if_voided", lambda row, reviews, seen: row)


@TIER.fault(f"{WORD}an_edit_of_a_comment_is_a_later_word[True]", lines=(1314,))
def an_edited_comment_is_not_read(patch: Patches) -> None:
    """A comment that was edited to "Do not merge" stops nothing."""
    patch.set(history, "as_last_written", lambda one: one)
    patch.set(posts, "_edited_at", lambda wording, last, now: None)


@TIER.fault(f"{WORD}the_drop_of_its_goal_ends_an_earlier_yes[review]", lines=(1341,))
def a_yes_outlasts_its_goal(patch: Patches) -> None:
    """An approved part is merged after its goal was dropped."""
    patch.set(items, "drops_on", lambda place, company: iter(()))
    patch.set(fields, "HARMLESS", fields.HARMLESS | {"state"})  # a drop is words


@TIER.fault(f"{RULES}a_yes_waives_only_the_jobs_that_its_request_named", lines=(1404,))
def a_waiver_covers_every_job(patch: Patches) -> None:
    """A yes to a red linter also waives the tests that never ran."""
    patch.set(snapshot_rules, "waiver_covers", lambda waiver, troubles: bool(waiver))
