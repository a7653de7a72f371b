"""The code of the release, taken from git, for tests that run it in a subprocess."""

import os
import subprocess
from pathlib import Path

import pytest

RELEASE = "29f3e6b"
RELEASE_WITH_AGENTS = "8a125823"
RELEASE_WITH_PEOPLE = "f4d34cd1"
WITH_MERGES = "078e6b54"
WITH_LANDINGS = "e80f399e"
WITH_CALLS = "b84c956c"
WITH_CLIENTS = "dc2a5e92"
WITH_HOSTS = "5837f805"
WITH_INQUIRIES = "5bd94408"
WITH_REFLECTIONS = "f567085d"
WITH_TASKS = "1e9dec5c"
WITH_ALL_NAMES = "6e93fe80"
WITH_MIGRATION = "12f41d19"
LAST_RELEASE = "1c9fd871"
ROOT = Path(__file__).parents[2]

# The finder of an editable install supplies the subpackages that the checkout lacks, which
# would mix both versions in one process.
SITECUSTOMIZE = """\
import sys

sys.meta_path[:] = [
    finder
    for finder in sys.meta_path
    if not getattr(finder, "__module__", "").startswith("__editable___crewlet")
]
"""

# Releases up to 0.10.0 give Anthropic's SDK a client of httpx, which the installed version refuses.
HTTPX = """\
import sys

import httpx2

del sys.modules["httpx"]
httpx2.alias_httpx()
"""


def archive(commit: str, *paths: str) -> bytes:
    """Return a release's files as a tar archive. Skips the test without git history."""
    command = ["git", "-C", str(ROOT), "archive", commit, *paths]
    try:
        return subprocess.run(command, capture_output=True, check=True).stdout
    except OSError, subprocess.CalledProcessError:
        pytest.skip(f"This test needs commit {commit}; run it in a clone with full git history.")


def checkout(folder: Path, commit: str = RELEASE) -> Path:
    """Extract a release into `folder` and return it. Skips the test without git history."""
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive(commit), check=True)
    (folder / "sitecustomize.py").write_text(SITECUSTOMIZE)
    (folder / "httpx.py").write_text(HTTPX)
    return folder


def environment(checkout: Path) -> dict[str, str]:
    """The environment of a subprocess that imports the code in `checkout`, in any directory."""
    # PYTHONSAFEPATH keeps the working directory, which may be today's tree, off sys.path.
    return {**os.environ, "PYTHONPATH": str(checkout), "PYTHONSAFEPATH": "1"}
