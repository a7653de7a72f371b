"""Applies `workspace.push` in a turn. An item's branch counts as its current assignee's own.

For example, ENG-7 began on `crewlet/ana/eng-7` and is now assigned to bob. The pattern
`crewlet/{seat}/*` then lets bob push that branch, and no longer ana.
"""

from crewlet.agents.workspaces.clone import HEADS
from crewlet.company.sections.confinement import may_push
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import StoreUnavailable
from crewlet.turns.contract.turn import Turn, state_of


async def allows_push(turn: Turn, spec: WorkspaceSpec, ref: str) -> bool:
    """Whether the turn may push `ref`, a full name. A turn that reviews work pushes nothing."""
    if state_of(turn).reviews:
        return False
    if spec.pushes is None:
        return True
    handle = turn.seat.handle
    state = state_of(turn)
    branch = ref.removeprefix(HEADS)
    owner = ""
    if state.owner_of is not None and ref.startswith(f"{HEADS}crewlet/"):
        try:
            owner = await state.owner_of(branch)
        except StoreUnavailable:  # then only the turn's own branch is certain
            if state.workspace is None or state.workspace.branch != branch:
                return False
            owner = handle
    # Patterns with `{seat}` are matched as if the branch had its current owner's handle in it.
    renamed = f"{HEADS}crewlet/{owner}/{branch.rpartition('/')[2]}" if owner else ref
    for_any_seat = [pattern for pattern in spec.pushes if "{seat}" not in pattern]
    return may_push(spec.pushes, handle, renamed) or may_push(for_any_seat, handle, ref)
