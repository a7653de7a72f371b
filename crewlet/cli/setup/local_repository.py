"""Reads a repository on this machine, for `init` and `doctor`."""

import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.workspaces.git import bare_options

MAX_FILE_BYTES: Final = 256 * 1024

_USUAL_BASES: Final = ("main", "master", "trunk", "develop")


class CommittedFiles(Mapping[str, str]):
    """The texts of the files of a branch, or of HEAD, by path. Each is read on demand.

    Uncommitted files are left out, because an agent's fresh checkout would not have them.
    """

    def __init__(self, repo: Path, branch: str = "") -> None:
        self._repo = repo
        self._commit = f"refs/heads/{branch}" if branch else "HEAD"
        listed = repo_output(repo, "ls-tree", "-rz", "--name-only", self._commit)
        self._texts: dict[str, str | None] = dict.fromkeys(filter(None, listed.split("\0")))

    def __iter__(self) -> Iterator[str]:
        return iter(self._texts)

    def __len__(self) -> int:
        return len(self._texts)

    def __getitem__(self, path: str) -> str:
        if (text := self._texts[path]) is None:
            text = self._texts[path] = self._read(path)
        return text

    def _read(self, path: str) -> str:
        words = [*bare_options(self._repo), "cat-file", "blob", f"{self._commit}:{path}"]
        argv = ["git", "-C", str(self._repo), *words]
        with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as git:
            assert git.stdout is not None
            return git.stdout.read(MAX_FILE_BYTES).decode("utf-8-sig", "replace")


def base_of(repo: Path) -> str:
    """Return the main branch, even while the user works on another one; '' without a branch."""
    branches = repo_output(
        repo, "for-each-ref", "--format=%(refname:strip=2)", "refs/heads"
    ).split()
    current = repo_output(repo, "branch", "--show-current")
    if current in _USUAL_BASES or repo_output(repo, "rev-parse", "--is-bare-repository") == "true":
        candidates = [current, *_USUAL_BASES]
    else:
        origin_head = repo_output(repo, "symbolic-ref", "refs/remotes/origin/HEAD")
        candidates = [origin_head.removeprefix("refs/remotes/origin/"), *_USUAL_BASES, current]
    return next((name for name in candidates if name in branches), "")


def repo_output(repo: Path, *words: str) -> str:
    """Like `git_output`, for a repository that may be bare."""
    return git_output(repo, *bare_options(repo), *words)


def git_output(folder: Path, *words: str) -> str:
    """Run git in `folder` and return its output, or '' if git fails or is missing."""
    argv = ["git", "-C", str(folder), *words]
    with suppress(OSError, subprocess.SubprocessError):
        done = subprocess.run(argv, capture_output=True, timeout=30, check=True)
        return os.fsdecode(done.stdout).strip()
    return ""
