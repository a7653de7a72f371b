"""Lets the checkout of an item start with the code of the items that it waited for.

If item B was blocked by item A, A's work may be done but not merged into the base branch yet. B's
checkout then starts from the base merged with A's branch.
"""

from collections.abc import Mapping, Sequence

from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.repository import Repository
from crewlet.turns.contract.workspace import Blocker


async def start_after(
    repository: Repository, refs: Mapping[str, str], base: str, blockers: Sequence[Blocker]
) -> tuple[str, list[str]]:
    """Return the commit to start from, and notes that tell the turn where the blockers' work is.

    `refs` maps the repository's refs to commits. The commit is the branch `base`, joined with the
    work of each blocker that is done and not in `base` yet.
    """
    start = base_commit = refs.get(HEADS + base, "")
    notes = []
    for blocker in blockers if start else ():
        name, head = blocker.tip_in(refs)
        if not head or await repository.contains(base_commit, head):
            continue
        note = f"The work of {blocker.key} ({blocker.state}) is on origin/{name}."
        if blocker.state == "done":
            try:
                start = await repository.joined(start, head)
                note += " A checkout without work of its own starts with it; otherwise merge it."
            except GitFailed:
                note += " It could not be merged into this checkout; merge it yourself."
        notes.append(note)
    return start, notes
