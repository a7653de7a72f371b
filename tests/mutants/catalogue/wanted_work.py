"""Faults that merge work which is no longer wanted, or that leave passed work stuck."""

import asyncio

from crewlet.agents.workspaces.branches import merged
from crewlet.features.landing.checks.git import own_work, repositories
from crewlet.features.landing.checks.judging import undoing
from crewlet.features.landing.checks.machine import pull_rules, sentences, stops
from crewlet.features.landing.checks.turn import claims
from tests.mutants.mutant import Patches, Tier

TIER = Tier("wanted_work")
STORIES = "tests/stories/test_wanted_work.py"
STOPS = "tests/stories/test_stops.py"
REOPENED = "tests/stories/test_reopened.py"
SQUASH = "tests/features/landing/checks/test_after_a_squash.py"


@TIER.fault(f"{STORIES}::test_work_whose_branch_is_deleted_during_its_check_asks", lines=(1342,))
def a_deleted_branch_is_merged(patch: Patches) -> None:
    """The node merges a deleted branch from its own clone."""
    patch.set(sentences, "BRANCH_DELETED", "")
    patch.set(stops, "note_deleted_branch", lambda row, *, is_deleted: row)


@TIER.fault(f"{STORIES}::test_another_spelling_of_the_repository_changes_nothing", lines=(1343,))
def another_spelling_is_another_repository(patch: Patches) -> None:
    """`./app` in place of `app` withdraws the waiting merges."""
    patch.set(repositories, "canonical_url", lambda host, repo: repo)


@TIER.fault(
    "tests/features/landing/checks/test_undoing.py::test_an_equal_file_of_the_agent_is_no_rename[empty]",
    lines=(1340,),
)
def an_equal_file_is_a_rename(patch: Patches) -> None:
    """A person's new file is lost, because the agent has added one with the same bytes."""
    patch.set(undoing._Comparison, "_only_paired", lambda self, work: asyncio.sleep(0, set()))


@TIER.fault(f"{SQUASH}::test_work_that_was_not_pushed_moves_to_the_base", lines=(1551,))
def later_commits_are_dropped(patch: Patches) -> None:
    """Work beyond the merged head is gone when the item goes on."""
    patch.set(merged.MergedWork, "_cherry_pick", lambda self, commit, onto: asyncio.sleep(0, onto))


@TIER.fault(
    f"{REOPENED}::test_auto_asks_if_the_agent_merges_its_old_commits_with_the_base", lines=(1551,)
)
def half_a_correction_needs_no_person(patch: Patches) -> None:
    """`git merge` has restored a line that the agent took back, and `auto` merges the rest."""
    patch.set(own_work, "MAY_LACK_A_PART", "")


@TIER.fault(
    f"{STOPS}::test_a_move_ends_a_claim_that_waits_for_a_red_base[dev-doing-doing]", lines=(1530,)
)
def an_agents_move_stays_in_its_conversation(patch: Patches) -> None:
    """An agent says in a chat that the work will not be merged, and it is."""
    patch.set(claims.ClaimGate, "moved_back", claims.StateGate.moved_back)


@TIER.fault(f"{STOPS}::test_a_deleted_branch_ends_a_yes_but_not_the_next", lines=(1531,))
def a_yes_outlasts_its_branch(patch: Patches) -> None:
    """A person deletes the branch to stop its merge, and it lands in their name."""
    patch.set(stops, "note_deleted_branch", lambda row, *, is_deleted: row)


@TIER.fault(
    "tests/features/landing/checks/test_histories.py::test_work_is_merged_if_and_only_if_it_has_a_reason[ask-forge]",
    lines=(1532,),
)
def a_review_of_unclaimed_work_does_nothing(patch: Patches) -> None:
    """After "please hold this", an approval merges nothing."""
    patch.set(pull_rules, "_only_reviews", lambda row, seen: row)
