"""Lets the checkout of an item start with the code of the items that it waited for."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.repository import Repository
from crewlet.turns.contract.workspace import Blocker


async def start_after(
    repository: Repository, refs: Mapping[str, str], base: str, blockers: Sequence[Blocker]
) -> tuple[str, list[str]]:
    """Return the base joined with the work of blockers that are done, and notes for the turn."""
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
