"""Tells a model about its checkout: the files, the repository's instructions, and its state.

Names and instructions come from the base branch, which neither a turn nor a pull request changes.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from crewlet.agents.programs.instructions import (
    base_paths,
    instruction_files,
    listed,
    to_read,
    with_imports,
)
from crewlet.agents.prompt import FeatureBriefing
from crewlet.agents.workspaces.service import Workspaces
from crewlet.turns.contract.workspace import Workspace

INSTRUCTIONS: Final = ("AGENTS.md", "CLAUDE.md", ".claude/CLAUDE.md", "GEMINI.md")
INSTRUCTION_CHARS: Final = 12_000


def split_notes(notes: Sequence[str], own: int = 0) -> FeatureBriefing:
    """Split the notes about a checkout into instructions for the model and data.

    Only the first `own` notes are instructions, because the others may quote the repository.
    """
    return FeatureBriefing(
        "\n".join(filter(None, notes[:own])), "\n".join(filter(None, notes[own:]))
    )


async def checkout_briefing(
    workspaces: Workspaces, workspace: Workspace, limit: str, *, has_past: bool
) -> FeatureBriefing:
    """Return what a model is told about its checkout.

    `limit` is a sentence on what the model cannot do there. `has_past` says whether the model may
    remember earlier edits. Only then is it told that the checkout is new.
    """
    paths = await base_paths(workspaces, workspace)
    top = list(dict.fromkeys("".join(path.partition("/")[:2]) for path in paths))
    # The first note is dropped. It names the repository's URL, which models take for the checkout's
    # path.
    dropped = 2 if workspace.is_new and not has_past else 1
    notes = workspace.notes.split("\n")[dropped:]
    state = split_notes(notes, max(workspace.own_notes - dropped, 0))
    files = f"Your checkout is based on these files: {listed(top) or 'none yet'}"
    lines = [files, state.instructions, limit, *await _instructions(workspaces, workspace, paths)]
    return FeatureBriefing("\n".join(filter(None, lines)), state.data)


async def _instructions(
    workspaces: Workspaces, workspace: Workspace, paths: Sequence[str]
) -> list[str]:
    """Return prompt lines with the repository's instructions, such as AGENTS.md.

    The first file of INSTRUCTIONS that has text is quoted. Other instruction files are only named.
    """
    found = instruction_files(paths)
    lines = []
    for name in (one for one in INSTRUCTIONS if one in found):
        found.remove(name)
        if text := await with_imports(name, partial(workspaces.base_file, workspace)):
            lines += ["\nFollow the repository's instructions:", text[:INSTRUCTION_CHARS]]
            if len(text) > INSTRUCTION_CHARS:
                lines.append(f"[cut; read {name} for the rest]")
            break
    if found:
        lines.append(f"\n{to_read(found)}")
    return lines
