"""Faults that split a task's work, or forget a passed branch."""

from crewlet.agents.workspaces.service import Workspaces
from crewlet.features.approvals import approvals
from crewlet.features.landing.checks.machine import leftover_rules
from crewlet.features.landing.checks.people import colleagues
from crewlet.features.landing.checks.turn import claims
from tests.mutants.mutant import Patches, Tier

TIER = Tier("branches")
STORY = "tests/stories/test_one_branch.py::test_"
RULES = "tests/guards/merging/test_leftovers.py::test_"


@TIER.fault(f"{STORY}a_task_merges_whole_after_its_questions[send]", lines=(1940,))
def each_reply_gets_a_checkout(patch: Patches) -> None:
    """The turn on a colleague's reply starts from the base."""

    async def nothing(workspaces, turn, spec, task):
        pass

    patch.set(Workspaces, "continue_task", nothing)


@TIER.fault(f"{STORY}a_claim_waits_for_a_reply_that_is_still_in_the_mailbox[c]", lines=(1941,))
def an_early_reply_counts_as_read(patch: Patches) -> None:
    """Only the time of a reply says whether the agent has had it."""

    async def by_time(host, row, channel):
        return channel.state == "open" or colleagues.came_during(channel, row.source)

    patch.set(colleagues, "_is_unsettled", by_time)


@TIER.fault(f"{STORY}a_second_reply_opens_no_second_request_for_a_call", lines=(1942,))
def each_reply_asks_for_approval(patch: Patches) -> None:
    """A request belongs to one turn of a task."""

    async def no_task(turn):
        return ""

    patch.set(approvals, "continued_task", no_task)


@TIER.fault(f"{RULES}help_on_an_item_is_offered_and_no_claim_merges_it", lines=(1943,))
def help_waits_for_a_claim(patch: Patches) -> None:
    """Work for a colleague's item is never offered."""
    patch.set(leftover_rules, "is_help", lambda row: False)


@TIER.fault(
    f"{STORY}done_over_a_colleagues_branch_is_refused_and_a_hand_over_merges_it", lines=(1944,)
)
def an_item_closes_over_a_colleagues_branch(patch: Patches) -> None:
    """The assignee's `done` ignores the item's other branches."""
    patch.set(claims, "_refuse_over_colleagues", lambda key, handle, work: None)


@TIER.fault(f"{RULES}work_rests_if_only_a_turn_would_move_it", lines=(1945,))
def no_work_is_left_over(patch: Patches) -> None:
    """The node expects all passed work to go on by itself."""
    patch.set(leftover_rules, "is_at_rest", lambda row: False)
