"""Clears a program's home of the files that would instruct its later runs.

A stranger's turn can write to the home. What a seat should keep belongs in its lessons.
"""

import shutil
from collections.abc import Collection, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

import structlog

_ADDED: Final = "*.md agents commands extensions hooks* memor* output-styles prompts rules skills"

STANDING: Final = (
    *(f"{folder}/{name}" for folder in (".claude", ".codex", ".gemini") for name in _ADDED.split()),
    *(".claude/settings*.json", ".claude/plugins", ".claude/projects/*/memory"),
    *(".gemini/tmp/*/memory", ".agents", "*.md", "work/*"),
    *(".bashrc", ".bash_profile", ".bash_login", ".profile", ".zshenv", ".zprofile", ".zshrc"),
)
"""Instructions, skills, hooks and what a shell runs at its start. `work` is the folder of a run
without a checkout."""

_OWN: Final = (".codex/skills/.system", ".codex/memories_*.sqlite*", ".claude/plugins/store")
"""Files that the programs make themselves at each start. They are removed without a warning."""

log = structlog.get_logger(__name__)


def clear_home(home: Path, written: Collection[str] = ()) -> None:
    """Remove the files that match STANDING from a program's home. Raises OSError.

    The first time, they are moved aside instead, because a person may have put them there.
    `written` are the files that the node itself writes for each run.
    """
    aside = home.with_name(f"{home.name}.aside")
    done = aside / ".done"
    for pattern in STANDING:
        for path in list(_matches(home, pattern.split("/"))):
            name = path.relative_to(home)
            is_folder = path.is_dir() and not path.is_symlink()
            inside = path.iterdir() if is_folder else [path]
            is_the_nodes = str(name) in written and done.exists()
            is_expected = is_the_nodes or all(any(map(one.match, _OWN)) for one in inside)
            if not is_expected:
                kept_in = "" if done.exists() else str(aside)
                log.warning("program_file_removed", path=str(path), kept_in=kept_in)
                if kept_in and not (aside / name).exists():
                    (aside / name).parent.mkdir(parents=True, exist_ok=True)
                    path.rename(aside / name)
                    continue
            if is_folder:
                shutil.rmtree(path)
            else:
                path.unlink()
    aside.mkdir(exist_ok=True)
    done.touch()


def _matches(folder: Path, parts: list[str]) -> Iterator[Path]:
    """Yield the paths below `folder` that match the parts of a glob pattern, ignoring case.

    A link on the way is itself a match, because following it would delete files outside the home.
    """
    for path in folder.iterdir():
        if fnmatchcase(path.name.lower(), parts[0]):
            if len(parts) == 1 or path.is_symlink():
                yield path
            elif path.is_dir():
                yield from _matches(path, parts[1:])
