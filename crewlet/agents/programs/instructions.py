"""Reads a repository's instructions for a program that is not allowed to find them itself.

They come from the base branch, so neither a turn nor a pull request can change them.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from crewlet.agents.services import agents_of
from crewlet.agents.turn_workspace import open_workspace
from crewlet.turns.contract.turn import Turn

MAX_CHARS: Final = 40_000
MAX_FILES: Final = 20
"""Of the files that are looked up, with those that `@path` names."""

_IMPORT: Final = re.compile(r"(?<!\S)@([\w./-]*\w)")


async def repository_instructions(turn: Turn, names: Sequence[str]) -> str:
    """Return the first of these files that the turn's repository has, or ''."""
    agents = agents_of(turn)
    workspace = open_workspace(turn)
    if agents is None or (workspaces := agents.workspaces) is None or workspace is None:
        return ""
    for name in names:
        if text := await with_imports(name, lambda path: workspaces.base_file(workspace, path)):
            return f"The repository's instructions, from the branch {workspace.base}:\n\n{text}"
    return ""


async def with_imports(first: str, read: Callable[[str], Awaitable[str]]) -> str:
    """Return a file, and after it the files of the repository that it names as `@path`."""
    names = [first]
    parts = []
    for name in names:
        if not (text := await read(name)):
            continue
        parts.append(f"# {name}\n{text}")
        for path in _IMPORT.findall(text[:MAX_CHARS]):
            path = posixpath.normpath(posixpath.join(posixpath.dirname(name), path))
            if path not in names and len(names) < MAX_FILES and not path.startswith(("/", "..")):
                names.append(path)
    whole = "\n\n".join(parts)
    cut = f"\n[cut; read {first} and the files that it names]" if len(whole) > MAX_CHARS else ""
    return whole[:MAX_CHARS] + cut
