"""Faults that split a task's work, or forget a passed branch."""

from crewlet.features.approvals import approvals
from crewlet.features.landing.checks.people import colleagues
from crewlet.features.landing.checks.turn import claims
from tests.mutants.mutant import Patches, Tier

TIER = Tier("branches")
STORY = "tests/stories/test_one_branch.py::test_"


@TIER.fault(f"{STORY}a_claim_waits_for_a_reply_that_is_still_in_the_mailbox[c]", lines=(1941,))
def an_early_reply_counts_as_read(patch: Patches) -> None:
    """Only the time of a reply says whether the agent has had it."""

    async def by_time(host, row, channel):
        return channel.state == "open" or colleagues.came_during(channel, row.last_turn)

    patch.set(colleagues, "_is_unsettled", by_time)


@TIER.fault(f"{STORY}a_second_reply_opens_no_second_request_for_a_call", lines=(1942,))
def each_reply_asks_for_approval(patch: Patches) -> None:
    """A request belongs to one turn of a task."""

    async def no_task(turn):
        return ""

    patch.set(approvals, "continued_task", no_task)


@TIER.fault(
    f"{STORY}done_over_a_colleagues_branch_is_refused_and_a_hand_over_merges_it", lines=(1944,)
)
def an_item_closes_over_a_colleagues_branch(patch: Patches) -> None:
    """The assignee's `done` ignores the item's other branches."""
    patch.set(claims, "_refuse_over_colleagues", lambda key, handle, work: None)
