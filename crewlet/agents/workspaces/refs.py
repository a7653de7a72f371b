"""Gives a checkout the refs of its bare clone, as lines of `packed-refs`.

`git fetch` would write two files for each branch into each checkout. So `lend` writes the refs
before a turn, and `take_back` drops most of them after it.

A turn can write to the git folder. `Tree.sanitize` removes the links that it may have put there.
"""

import os
import re
import stat
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from actors.syscalls import flush_to_disk
from crewlet.agents.workspaces.tree import remove_tree

ORIGIN: Final = "refs/remotes/origin/"
PULLS: Final = "refs/remotes/pull/"

IDLE_BRANCHES: Final = 100
"""Up to this many remote branches stay between turns, for a job that outlives its turn."""

_MAX_BYTES: Final = 256 * 1024 * 1024
_MAX_LOG_BYTES: Final = 1024 * 1024


def lend(git_dir: Path, refs: Mapping[str, str], *, branch: str, base: str, default: str) -> None:
    """Replace the checkout's remote refs by `refs`. Sanitize the folder first. Raises OSError.

    `branch` is the checkout's own, `base` the one it starts from, and `default` the repository's
    default. The local `base` branch moves along, unless a turn has changed it or checked it out.
    """
    head = os.fsdecode((git_dir / "HEAD").read_bytes()).strip()
    local = f"refs/heads/{base}"
    remote = ORIGIN + base

    def replaced(old: dict[str, str]) -> dict[str, str]:
        new = {name: one for name, one in old.items() if not name.startswith((ORIGIN, PULLS))}
        untouched = local not in old or old[local] == old.get(remote)
        if remote in refs and untouched and head != f"ref: {local}":
            new[local] = refs[remote]
        return {**new, **refs}

    _rewrite(git_dir, replaced)
    for folder in (ORIGIN, PULLS, f"logs/{ORIGIN}"):
        remove_tree(git_dir / folder)
    if ORIGIN + default in refs:
        _write(git_dir / ORIGIN / "HEAD", f"ref: {ORIGIN}{default}\n")
    if commit := refs.get(ORIGIN + branch):
        # `--force-if-includes` reads the branch's history back to this entry's time.
        entry = f"{'0' * len(commit)} {commit} crewlet <> 1 +0000\tfetch\n"
        _write(git_dir / "logs" / ORIGIN / branch, entry)


def take_back(git_dir: Path, kept: Collection[str]) -> None:
    """Drop the remote branches other than `kept`, if there are many. Raises OSError."""

    def fewer(old: dict[str, str]) -> dict[str, str]:
        others = {name for name in old if name.startswith(ORIGIN)} - {ORIGIN + one for one in kept}
        if len(others) <= IDLE_BRANCHES:
            return old
        return {name: one for name, one in old.items() if name not in others}

    if not git_dir.is_symlink():
        _rewrite(git_dir, fewer)


def loose_head(git_dir: Path, branch: str) -> str:
    """Return HEAD's commit if the branch's own file has it, or ''. Sanitize the folder first."""
    ref = f"refs/heads/{branch}"
    with (
        suppress(OSError),
        (git_dir / "HEAD").open("rb") as head,
        (git_dir / ref).open("rb") as tip,
    ):
        commit = re.fullmatch(rb"([0-9a-f]{40,64})\n", tip.read(_MAX_LOG_BYTES))
        if commit and head.read(_MAX_LOG_BYTES) == os.fsencode(f"ref: {ref}\n"):
            return commit[1].decode()
    return ""


def create(git_dir: Path, ref: str, commit: str) -> None:
    """Write a ref into a git folder that nothing else uses yet. Raises OSError."""
    _write(git_dir / ref, f"{commit}\n")


def pushes(git_dir: Path) -> dict[str, str]:
    """Return the commit of each branch pushed since `lend`. Sanitize the folder first."""
    folder = git_dir / "logs" / ORIGIN
    found = {}
    for path in filter(Path.is_file, sorted(folder.rglob("*"))):
        with path.open("rb") as file:
            commits = re.findall(rb"(?m)^\w+ (\w+) .*\tupdate by push$", file.read(_MAX_LOG_BYTES))
        if commits and path.name != "HEAD":
            found[str(path.relative_to(folder))] = commits[-1].decode()
    return found


def tips(git_dir: Path, branch: str) -> tuple[str, ...]:
    """Return the commits that a remote branch has had since `lend`. Sanitize the folder first."""
    found = [_read(git_dir / "packed-refs").get(ORIGIN + branch, "")]
    if (path := git_dir / "logs" / ORIGIN / branch).is_file():
        with path.open("rb") as file:
            found += re.findall(r"(?m)^\w+ (\w+) ", os.fsdecode(file.read(_MAX_LOG_BYTES)))
    return tuple(one for one in found if re.fullmatch("[0-9a-f]{40}|[0-9a-f]{64}", one))


def _rewrite(git_dir: Path, change: Callable[[dict[str, str]], dict[str, str]]) -> None:
    """Apply `change` to `packed-refs`, under git's own lock.

    The file gets no header line, so git does not assume that it is sorted or has peeled tags.
    """
    lock = git_dir / "packed-refs.lock"
    file = lock.open("xb")
    try:
        with file:
            old = _read(git_dir / "packed-refs")
            if changed := (new := change(old)) != old:
                file.write(os.fsencode("".join(f"{new[name]} {name}\n" for name in sorted(new))))
                file.flush()
                flush_to_disk(file.fileno())  # the turn's own branches may be in it
    except BaseException:
        lock.unlink()
        raise
    if changed:
        lock.replace(git_dir / "packed-refs")
    else:
        lock.unlink()


def _read(path: Path) -> dict[str, str]:
    try:
        status = path.lstat()
    except FileNotFoundError:
        return {}
    if not stat.S_ISREG(status.st_mode) or status.st_size > _MAX_BYTES:
        raise OSError(f"{path} is not a list of refs")
    lines = (line.partition(" ") for line in os.fsdecode(path.read_bytes()).split("\n"))
    return {name: commit for commit, _, name in lines if name.startswith("refs/")}


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(os.fsencode(text))
