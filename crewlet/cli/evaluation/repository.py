"""Makes the repository of a task, and reads what was pushed to it."""

import os
import subprocess
from pathlib import Path
from typing import Final

from crewlet.cli.common.exits import Failed
from crewlet.cli.evaluation.tasks import Files

MAX_FILES: Final = 100
MAX_FILE_BYTES: Final = 100_000


def create(folder: Path, files: Files) -> None:
    folder.mkdir(parents=True)
    for name, text in files.items():
        (folder / name).write_text(text)
    _git(folder, "init", "--initial-branch=main")
    _git(folder, "add", "--all")
    _git(folder, "-c", "user.name=Ada", "-c", "user.email=ada@example.org", "commit", "-m", "Start")


def pushed(folder: Path) -> list[Files]:
    """Return the top folder's files of each branch that has commits of its own."""
    tips = _git(folder, "branch", "--no-merged=main", "--format=%(objectname)").split()
    return [_files(folder, tip) for tip in tips]


def _files(folder: Path, commit: str) -> Files:
    files = {}
    for line in _git(folder, "ls-tree", "--long", commit).splitlines()[:MAX_FILES]:
        _, kind, blob, size, name = line.split(maxsplit=4)
        if kind == "blob" and int(size) <= MAX_FILE_BYTES:
            files[name] = _git(folder, "cat-file", "blob", blob)
    return files


def _git(folder: Path, *args: str) -> str:
    # Without the user's settings: they may sign commits, run hooks or name another repository.
    env = {"PATH": os.environ.get("PATH", os.defpath), "GIT_CONFIG_NOSYSTEM": "1"}
    ended = subprocess.run(["git", *args], cwd=folder, env=env, capture_output=True, check=False)
    if ended.returncode:
        raise Failed(f"git failed in {folder}: {ended.stderr.decode(errors='replace').strip()}")
    return ended.stdout.decode(errors="replace")
