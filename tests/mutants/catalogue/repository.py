"""Faults that put into the user's repository what is not an item's own work, or that lose work."""

import asyncio
import re

from crewlet.agents.workspaces import checkout, git, lost
from crewlet.features.landing.checks.background import upkeep
from crewlet.features.landing.checks.git import own_work
from crewlet.features.landing.checks.turn import ownership
from tests.mutants.mutant import Patches, Tier

TIER = Tier("repository")
CHANGES = "tests/agents/workspaces/test_own_changes.py"
WORK = "tests/features/landing/checks/test_own_work.py"


@TIER.fault(f"{CHANGES}::test_a_setting_in_the_environment_changes_no_commit", lines=(980,))
def the_nodes_git_has_the_users_settings(patch: Patches) -> None:
    """With `core.autocrlf`, a commit rewrites every text file."""
    patch.set(git, "_PERSONAL", re.compile(""))


@TIER.fault(f"{WORK}::test_a_commit_that_was_taken_off_stays_off[amend]", lines=(986,))
def lost_commits_count_as_the_items(patch: Patches) -> None:
    """A file of secrets that the person has amended away is merged again."""
    patch.set(own_work, "split", lambda log, head, starts, merged: lost.BranchCommits())


@TIER.fault(f"{WORK}::test_the_former_assignee_may_not_push_the_branch", lines=(988,))
def a_new_assignee_starts_from_nothing(patch: Patches) -> None:
    """An item's branch stays with its first assignee."""
    patch.set(ownership.BranchChooser, "_of_former_assignees", lambda self, rows: [])


@TIER.fault(f"{WORK}::test_markers_go_back_to_the_agent", lines=(989,))
def markers_are_merged(patch: Patches) -> None:
    """An agent settles a conflict with `git add`, and the base gets the markers."""
    patch.set(checkout, "added_markers", lambda tree, start, end: asyncio.sleep(0, []))


@TIER.fault(
    "tests/features/landing/checks/test_merged_branches.py::test_a_branch_that_is_still_needed_stays[undone]",
    lines=(990,),
)
def each_merged_branch_is_deleted(patch: Patches) -> None:
    """The only copy of a merge that the person has undone is deleted."""
    patch.set(upkeep, "_delete", lambda repository, row: repository.push(row.branch, row.head, ""))
