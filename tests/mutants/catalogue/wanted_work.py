"""Faults that merge work which is no longer wanted, or that leave passed work stuck."""

import asyncio

from crewlet.agents.workspaces.branches import merged
from crewlet.features.landing.checks import by_hand, moves, repositories
from crewlet.features.landing.checks.git import own_work
from crewlet.features.landing.checks.judging import undoing
from crewlet.features.landing.checks.machine import pull_rules, sentences, stops
from crewlet.features.landing.checks.turn import claims
from crewlet.features.landing.forge import posts
from crewlet.features.landing.polling import other_posts
from crewlet.features.work.tracker import standing
from crewlet.features.work.tracker.writes import lineage
from tests.mutants.mutant import Patches, Tier

TIER = Tier("wanted_work")
STORIES = "tests/stories/test_wanted_work.py"
STOPS = "tests/stories/test_stops.py"
REOPENED = "tests/stories/test_reopened.py"
SQUASH = "tests/features/landing/checks/test_after_a_squash.py"


@TIER.fault(
    "tests/features/landing/checks/test_undoing.py::test_a_slip_is_found[ours]", lines=(1340,)
)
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
    patch.set(stops, "with_branch", lambda row, *, is_deleted: row)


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
    "tests/features/landing/checks/test_undoing.py::test_an_equal_file_of_the_agent_is_no_rename[empty]",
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


@TIER.fault(f"{STOPS}::test_a_move_during_the_last_check_ends_a_yes[person]", lines=(1530,))
def a_persons_move_stops_nothing(patch: Patches) -> None:
    """An item that a person has set back to doing is merged."""
    patch.set(moves, "_is_back", lambda act, row: False)


@TIER.fault(
    f"{STOPS}::test_a_move_ends_a_claim_that_waits_for_a_red_base[dev-doing-doing]", lines=(1530,)
)
def an_agents_move_stays_in_its_conversation(patch: Patches) -> None:
    """An agent says in a chat that the work will not be merged, and it is."""
    patch.set(claims.Claims, "moved_back", claims.StateGate.moved_back)


@TIER.fault(f"{STOPS}::test_a_deleted_branch_ends_a_yes_but_not_the_next", lines=(1531,))
def a_yes_outlasts_its_branch(patch: Patches) -> None:
    """A person deletes the branch to stop its merge, and it lands in their name."""
    patch.set(stops, "with_branch", lambda row, *, is_deleted: row)


@TIER.fault(
    "tests/features/landing/checks/test_histories.py::test_work_is_merged_if_and_only_if_it_has_a_reason[ask-forge]",
    lines=(1532,),
)
def a_review_of_unclaimed_work_does_nothing(patch: Patches) -> None:
    """After "please hold this", an approval merges nothing."""
    patch.set(pull_rules, "_only_reviews", lambda row, seen: row)


@TIER.fault(
    "tests/stories/test_objections.py"
    "::test_words_in_each_place_end_an_approval_and_the_next_merges[edited line]",
    lines=(1534,),
)
def an_edited_line_goes_unread(patch: Patches) -> None:
    """A reviewer changes a comment on a line to "do not merge", and the work is merged."""
    patch.set(posts, "_edited_at", lambda wording, last, now: None)


@TIER.fault(
    "tests/features/landing/forge/test_edits.py::test_a_reply_on_gitea_is_its_authors_word",
    lines=(1534,),
)
def a_reply_is_a_part_of_its_review(patch: Patches) -> None:
    """An objection below a comment on a line is never read on Gitea."""
    patch.set(other_posts, "is_reply", lambda line, entry: False)
