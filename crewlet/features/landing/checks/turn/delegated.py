"""Gives a seat one branch and one checkout for all that colleagues ask of it on an item.

Otherwise a correction that a colleague asks for would start from the base, without the draft.
"""

from crewlet.agents.workspaces.service import Workspaces, branch_of, conversation_of
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.turns.context import conversation_in
from crewlet.turns.contract.turn import Turn, state_of


async def choose_delegated_branch(
    controller: LandingController, workspaces: Workspaces, turn: Turn, spec: WorkspaceSpec
) -> None:
    """Set the turn's branch if it works for a colleague's item. Raises SeatBlocked.

    Lead asks Dev for a draft on ENG-1, and then for a correction. Both turns get the same branch.
    """
    if spec.per == "seat" or conversation_in(turn):
        return
    handle = turn.seat.handle
    task = conversation_of(turn)
    if (item := turn.work_item) is None:  # work that a person has sent back no longer has its item
        landings = await controller.store.delegated_from(task)
        sent_back = (landing.branch for landing in landings if landing.seat == handle)
        state_of(turn).item_branch = next(sent_back, "")
    elif turn.delegation_chain and not await workspaces.has_begun(turn, spec, task):
        state_of(turn).item_branch = branch_of(handle, f"help:{item.id}")
