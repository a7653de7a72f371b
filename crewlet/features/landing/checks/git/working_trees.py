"""Finds a person's checkouts of the repository, and what a check must not read in them.

An editable install (`pip install -e`) points to such a checkout. Unless its files are hidden, the
tests would import the person's code and not the agent's work.
"""

import os
import re
import sys
from collections.abc import Iterable, Iterator
from itertools import accumulate
from pathlib import Path

from crewlet.agents.workspaces.git import GitFailed, git
from crewlet.agents.workspaces.repository import Repository
from crewlet.company.sections.workspace import WorkspaceSpec

_roots: dict[Path, tuple[int, set[str]]] = {}
"""A cache by `.git` folder: its ctime when it was read, and its root commits."""


def checkouts_around(paths: Iterable[Path]) -> set[Path]:
    """Return each git checkout that is one of the paths, or contains one."""
    folders = {folder for path in paths for folder in (path, *path.parents)}
    return {folder for folder in folders if os.path.lexists(folder / ".git")}


async def is_checkout_of(repository: Repository, folder: Path) -> bool:
    return bool(await _checkouts_among(repository, [folder]))


async def _checkouts_among(repository: Repository, folders: Iterable[Path]) -> set[Path]:
    """Return the folders that share a root commit with the repository, whatever their URLs are.

    A folder that git cannot read is included, to be safe.
    """
    roots: dict[Path, set[str]] = {}
    unknown = set()
    for folder in folders:
        try:
            roots[folder] = await _roots_of(folder / ".git")
        except GitFailed, OSError:
            unknown.add(folder)
    if not (asked := "".join(f"{root}\n" for some in roots.values() for root in some)):
        return unknown
    check = ("cat-file", "--batch-check=%(objectname)")
    present = (await git(repository.clone.path, *check, stdin=asked.encode())).split("\n")
    return unknown | {folder for folder, some in roots.items() if not some.isdisjoint(present)}


async def _roots_of(git_dir: Path) -> set[str]:
    """Return a checkout's root commits.

    They are cached until the `.git` folder changes, because git reads the whole history for them.
    """
    changed_ns = os.lstat(git_dir).st_ctime_ns
    if _roots.get(git_dir, (0,))[0] != changed_ns:
        listed = await git(git_dir, "rev-list", "--max-parents=0", "--all")
        _roots[git_dir] = (changed_ns, set(listed.split()))
    return _roots[git_dir][1]


async def hidden_sources(
    repository: Repository, tracked: Iterable[str], spec: WorkspaceSpec, company: Path
) -> dict[Path, Path]:
    """Return the paths to hide from a check, each with its path within the repository.

    Only tracked paths are hidden, because the check may need a `.venv` beside them.
    """
    tools = [Path(one) for one in (sys.prefix, *os.get_exec_path()) if one.startswith("/")]
    trees = set()
    if spec.is_local:
        trees.add(Path(repository.url.removeprefix("file://").removesuffix("/.git")))
    imported = (Path(one) for one in sys.path if one.startswith("/"))
    others = checkouts_around([company, *tools, *imported]) - trees
    trees |= await _checkouts_among(repository, others)
    needed = [company, *tools, *_named_in(spec, company)]
    return {
        path: path.relative_to(tree) for tree in trees for path in _outermost(tree, tracked, needed)
    }


def _named_in(spec: WorkspaceSpec, company: Path) -> list[Path]:
    """Return the paths in the workspace's `read`, and the absolute ones in its commands."""
    absolute = re.findall(r"(?<![\w.])/[^\s;&|\"']+", f"{spec.setup}\n{spec.check}")
    names = [*(spec.read or ()), *absolute]
    return [company / os.path.expanduser(name) for name in names]  # noqa: PTH111 - never raises


def _outermost(tree: Path, tracked: Iterable[str], needed: Iterable[Path]) -> Iterator[Path]:
    """Return the fewest paths in `tree` that cover its tracked files but nothing `needed`.

    Whole folders are preferred, because hiding a path takes a mount, and each mount takes time.
    """
    real = (Path(os.path.realpath(path)) for path in needed)
    inside = [path.relative_to(tree) for path in real if path.is_relative_to(tree)]
    leads_to_needed = {str(step) for path in inside for step in (path, *path.parents)}
    needed_prefixes = tuple(f"{path}/" for path in inside)
    names = set()
    for path in tracked if (tree / ".git").exists() else ():
        if not f"{path}/".startswith(needed_prefixes):
            steps = accumulate(path.split("/"), "{}/{}".format)  # "a", "a/b", "a/b/c.py"
            names.add(next((step for step in steps if step not in leads_to_needed), path))
    # Hiding a link would hide its target, which may lie anywhere.
    return (tree / name for name in names if not (tree / name).is_symlink())
