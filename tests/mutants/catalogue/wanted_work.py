"""Faults that merge work which is no longer wanted, or that leave passed work stuck."""

from __future__ import annotations

import asyncio

from crewlet.agents.workspaces import merged
from crewlet.features.checks import by_hand, repositories
from crewlet.features.checks.git import own_work
from crewlet.features.checks.judging import undoing
from crewlet.features.checks.machine import sentences
from crewlet.features.tracker import lineage, standing
from tests.mutants.mutant import Patches, Tier

TIER = Tier("wanted_work")
STORIES = "tests/stories/test_wanted_work.py"
REOPENED = "tests/stories/test_reopened.py"
SQUASH = "tests/checks/test_after_a_squash.py"


@TIER.fault("tests/checks/test_undoing.py::test_a_slip_is_found[ours]", lines=(1340,))
def only_whole_files_are_undone(patch: Patches) -> None:
    """`git checkout --ours` takes back a person's line, and no person is asked."""
    patch.set(undoing, "takes_back", lambda work, backwards, earlier_text, written: False)


@TIER.fault(
    f"{STORIES}::test_a_part_of_a_dropped_goal_starts_only_after_a_yes",
    f"{STORIES}::test_a_goal_that_is_dropped_during_the_check_asks",
    lines=(1341,),
)
def parts_outlive_their_goal(patch: Patches) -> None:
    """The parts of a dropped goal are built and merged."""
    patch.set(standing, "_dropped_goal", lambda tables, part, goal: None)


@TIER.fault(f"{STORIES}::test_the_strangers_mark_passes_on_in_a_turn_that_you_woke", lines=(1342,))
def a_new_item_sheds_the_strangers_mark(patch: Patches) -> None:
    """A stranger's issue has the agent file an item, which is merged without a yes."""

    async def unmarked(access, turn):
        return False

    patch.set(lineage, "_is_on_marked_item", unmarked)


@TIER.fault(f"{STORIES}::test_work_whose_branch_is_deleted_during_its_check_asks", lines=(1342,))
def a_deleted_branch_is_merged(patch: Patches) -> None:
    """The node merges a deleted branch from its own clone."""
    patch.set(sentences, "BRANCH_DELETED", "")


@TIER.fault(f"{STORIES}::test_another_spelling_of_the_repository_changes_nothing", lines=(1343,))
def another_spelling_is_another_repository(patch: Patches) -> None:
    """`./app` in place of `app` withdraws the waiting merges."""
    patch.set(repositories, "place_of", lambda host, repo: repo)


@TIER.fault(f"{STORIES}::test_the_node_notices_a_merge_by_hand[no-ff]", lines=(1345,))
def a_merge_by_hand_goes_unseen(patch: Patches) -> None:
    """The item still asks after a person has merged its branch."""

    async def unseen(repository, row, base):
        return None

    patch.set(by_hand, "_merged", unseen)


@TIER.fault(
    "tests/checks/test_undoing.py::test_an_equal_file_of_the_agent_is_no_rename[empty]",
    lines=(1340,),
)
def an_equal_file_is_a_rename(patch: Patches) -> None:
    """A person's new file is lost, because the agent has added one with the same bytes."""
    patch.set(undoing._Comparison, "_only_paired", lambda self, work: asyncio.sleep(0, set()))


@TIER.fault(f"{REOPENED}::test_a_correction_is_merged_whole", lines=(1550,))
def a_squashed_branch_goes_on(patch: Patches) -> None:
    """The correction of a reopened issue does not land."""
    patch.set(merged.MergedWork, "outdates", lambda self, tip: asyncio.sleep(0, False))


@TIER.fault(f"{SQUASH}::test_work_that_was_not_pushed_moves_to_the_base", lines=(1551,))
def later_commits_are_dropped(patch: Patches) -> None:
    """Work beyond the merged head is gone when the item goes on."""
    patch.set(merged.MergedWork, "_picked", lambda self, commit, onto: asyncio.sleep(0, onto))


@TIER.fault(
    f"{REOPENED}::test_auto_asks_if_the_agent_merges_its_old_commits_with_the_base", lines=(1551,)
)
def half_a_correction_needs_no_person(patch: Patches) -> None:
    """`git merge` has restored a line that the agent took back, and `auto` merges the rest."""
    patch.set(own_work, "MAY_LACK_A_PART", "")
