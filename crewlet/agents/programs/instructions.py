"""Finds and reads a repository's instructions for a model, such as AGENTS.md and CLAUDE.md.

They come from the base branch, so neither a turn nor a pull request can change them.
"""

import json
import posixpath
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final

from crewlet.agents.programs.access import checkout_for_program
from crewlet.agents.services import agents_of
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.service import Workspaces
from crewlet.turns.contract.turn import Turn
from crewlet.turns.contract.workspace import Workspace

MAX_CHARS: Final = 40_000
MAX_FILES: Final = 20
"""The most instruction files that are read, including those that `@path` names."""

MAX_NAMES: Final = 50

_INSTRUCTION_FILE: Final = re.compile(
    r"(^|/)(AGENTS|AGENTS\.override|CLAUDE|GEMINI|\.claude/rules/.+|copilot-instructions"
    r"|\.github/instructions/.+\.instructions)\.md$"
)
_IMPORT: Final = re.compile(r"(?<!\S)@([\w./-]*\w)")
"""An `@path` with which one instruction file includes another."""

_FOR_ALL: Final = "Read and follow these before you begin, as rules for the whole repository"
_FOR_FILES: Final = "Read and follow these before you work on the files that their `applyTo` names"
_FOR_FOLDER: Final = "Read and follow these before you work in their folder"

type Read = Callable[[str], Awaitable[str]]


async def repository_instructions(turn: Turn, names: Sequence[str], own: Sequence[str] = ()) -> str:
    """Return `instructions_text` for the turn's repository, or ''."""
    agents = agents_of(turn)
    workspace = checkout_for_program(turn)
    if agents is None or (workspaces := agents.workspaces) is None or workspace is None:
        return ""
    paths = await base_paths(workspaces, workspace)
    text = await instructions_text(paths, names, own, partial(workspaces.base_file, workspace))
    return text and f"The repository's instructions, from the branch {workspace.base}:\n\n{text}"


async def instructions_text(
    paths: Sequence[str], names: Sequence[str], own: Sequence[str], read: Read
) -> str:
    """Return a text that quotes the files `names`, and lists the other instruction files.

    `paths` are all files of the repository. `own` are the files that the program reads by itself.
    They are not listed, and a file with the same text is not quoted.
    """
    known = await _texts_with_includes(own, read)
    files = await _texts_with_includes(names, read)
    quoted: dict[str, str] = {}
    for name, text in files.items():
        if text not in (*known.values(), *quoted.values()):  # one is often a link to another
            quoted[name] = text
    others = [one for one in instruction_files(paths) if one not in {*own, *files}]
    return "\n\n".join(filter(None, [_join_files(quoted, listed(list(quoted))), to_read(others)]))


def to_read(files: Sequence[str]) -> str:
    """Name instruction files that are not quoted, each with the work that it is for."""
    groups: dict[str, list[str]] = {_FOR_ALL: [], _FOR_FILES: [], _FOR_FOLDER: []}
    for name in files:
        groups[_purpose(name)].append(name)
    return "\n".join(f"{purpose}: {listed(names)}" for purpose, names in groups.items() if names)


def _purpose(name: str) -> str:
    if name.endswith(".instructions.md"):
        return _FOR_FILES
    is_at_top = "/" not in name or name.startswith(".claude/")
    return _FOR_ALL if is_at_top or name == ".github/copilot-instructions.md" else _FOR_FOLDER


async def with_imports(first: str, read: Read) -> str:
    """Return a file, and after it the files of the repository that it names as `@path`."""
    return _join_files(
        await _texts_with_includes([first], read), f"{first} and the files that it names"
    )


async def _texts_with_includes(first: Sequence[str], read: Read) -> dict[str, str]:
    """Return the texts of these files, and of all that they include by `@path`, by name."""
    names = list(first)
    files = {}
    for name in names:  # the list grows while the loop runs
        if not (text := await read(name)):
            continue
        files[name] = text
        for path in _IMPORT.findall(text[:MAX_CHARS]):
            path = posixpath.normpath(posixpath.join(posixpath.dirname(name), path))
            if path not in names and len(names) < MAX_FILES and not path.startswith(("/", "..")):
                names.append(path)
    return files


def _join_files(files: Mapping[str, str], source: str) -> str:
    """Join the files under headings. If that is too long, cut it and point to `source`."""
    whole = "\n\n".join(f"# {name}\n{text}" for name, text in files.items())
    cut = f"\n[cut; read {source}]" if len(whole) > MAX_CHARS else ""
    return whole[:MAX_CHARS] + cut


def instruction_files(paths: Sequence[str]) -> list[str]:
    """The files that some agent program would read, from the top folder down."""
    return sorted(filter(_INSTRUCTION_FILE.search, paths), key=lambda path: path.count("/"))


async def base_paths(workspaces: Workspaces, workspace: Workspace) -> list[str]:
    """Return the paths of all files on the workspace's base branch."""
    clone = workspaces.checkout_of(workspace).clone
    base = (await clone.heads(workspace.base)).get(HEADS + workspace.base, "")
    return [row.partition("\t")[2] for row in await clone.files(base)]


def listed(names: Sequence[str]) -> str:
    """Join file names for a prompt. An unusual name is quoted, so it cannot pass for an order."""
    shown = [one if re.fullmatch(r"[\w./@+-]+", one) else _quoted(one) for one in names[:MAX_NAMES]]
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(shown) + more


def _quoted(name: str) -> str:
    return json.dumps(name, ensure_ascii=not name.isprintable())
