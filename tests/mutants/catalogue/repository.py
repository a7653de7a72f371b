"""Faults that put into the user's repository what is not an item's own work, or that lose work."""

import asyncio
import re

from crewlet.agents.workspaces import checkout, clone, git, lost, repository, service, snapshot
from crewlet.features.landing.checks import upkeep
from crewlet.features.landing.checks.git import own_checkout, own_work
from crewlet.features.landing.checks.turn import ownership
from tests.mutants.mutant import Patches, Tier

TIER = Tier("repository")
CHANGES = "tests/agents/workspaces/test_own_changes.py"
WORK = "tests/features/landing/checks/test_own_work.py"


@TIER.fault(f"{CHANGES}::test_a_setting_in_the_environment_changes_no_commit", lines=(980,))
def the_nodes_git_has_the_users_settings(patch: Patches) -> None:
    """With `core.autocrlf`, a commit rewrites every text file."""
    patch.set(git, "_PERSONAL", re.compile(""))


@TIER.fault(f"{CHANGES}::test_setup_leaves_the_edits_of_an_earlier_turn", lines=(981,))
def the_changes_of_setup_stay(patch: Patches) -> None:
    """A lock file that `setup` has rewritten counts as the agent's work."""
    patch.set(snapshot.Snapshot, "take", lambda self: asyncio.sleep(0))


@TIER.fault(
    "tests/agents/workspaces/test_damaged_clone.py"
    "::test_a_checkout_keeps_the_commits_that_the_server_has_lost",
    lines=(982,),
)
def a_new_clone_takes_nothing_over(patch: Patches) -> None:
    """Rebuilding the clone destroys the history of a checkout."""
    patch.set(clone, "salvage", lambda old, new: asyncio.sleep(0))


@TIER.fault(
    "tests/features/landing/checks/test_own_checkout.py::test_an_edit_after_half_a_merge_stays",
    lines=(983,),
)
def half_a_merge_stays(patch: Patches) -> None:
    """After a full disk, the agent's files look like the person's edits."""
    patch.set(own_checkout.OwnCheckout, "_put_back", lambda self, old, new: asyncio.sleep(0))


@TIER.fault(
    "tests/features/landing/checks/test_own_checkout.py::test_an_edit_after_half_a_merge_stays",
    lines=(983,),
)
def undoing_a_merge_takes_an_edit(patch: Patches) -> None:
    """The node puts back a file that the person has edited since."""
    patch.set(
        own_checkout.OwnCheckout, "_is_start_of", lambda self, commit, name: asyncio.sleep(0, True)
    )


@TIER.fault(
    "tests/features/landing/checks/test_push_refusals.py::test_a_token_that_only_reads_holds_the_seat[0-0]",
    lines=(984,),
)
def no_push_is_tried(patch: Patches) -> None:
    """A night's work is paid for, and none of it can be pushed."""
    patch.set(service, "try_push", lambda url, env: asyncio.sleep(0))


@TIER.fault(f"{WORK}::test_a_base_that_is_gone_holds_the_seat", lines=(985,))
def the_base_is_what_is_checked_out(patch: Patches) -> None:
    """Work is merged into the branch that the person happens to be on."""
    patch.set(repository, "is_checkout", lambda url: False)


@TIER.fault(f"{WORK}::test_a_commit_that_was_taken_off_stays_off[amend]", lines=(986,))
def lost_commits_count_as_the_items(patch: Patches) -> None:
    """A file of secrets that the person has amended away is merged again."""
    patch.set(own_work, "split", lambda log, head, starts, merged: lost.Split())


@TIER.fault(f"{WORK}::test_work_that_lacks_a_part_after_a_conflict_is_not_merged", lines=(986,))
def half_a_replay_passes(patch: Patches) -> None:
    """An item is done without the changes that had a conflict."""
    patch.set(own_work, "_conflict", lambda tips, left_out: None)


@TIER.fault(f"{WORK}::test_a_branch_that_the_item_did_not_make_stays_as_it_is", lines=(987,))
def a_branch_is_known_by_its_name(patch: Patches) -> None:
    """After a restore, a new item merges the refused work of an old one."""
    patch.set(ownership.Ownership, "_has_worked_on", lambda self, branch: True)


@TIER.fault(f"{WORK}::test_the_former_assignee_may_not_push_the_branch", lines=(988,))
def a_new_assignee_starts_from_nothing(patch: Patches) -> None:
    """An item's branch stays with its first assignee."""
    patch.set(ownership.Ownership, "_handed_over", lambda self, rows: [])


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
