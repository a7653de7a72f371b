"""Identifies the running code, so that a simulation result can be reproduced."""

import functools
import subprocess
from pathlib import Path

from crewlet.common.version import __version__


@functools.cache
def commit() -> str:
    """Return the git commit of this package's checkout, with `-dirty` if files are modified.

    An installed package returns its version, even if it lies inside another project's checkout.
    """
    root = Path(__file__).parents[2]
    top = _git(root, "rev-parse", "--show-toplevel")
    if not top or not root.samefile(top):
        return __version__
    return _git(root, "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*") or (
        __version__
    )


def _git(root: Path, *arguments: str) -> str:
    try:
        answer = subprocess.run(
            ["git", "-C", str(root), *arguments],
            capture_output=True,
            text=True,
            timeout=5.0,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return ""
    return answer.stdout.strip() if answer.returncode == 0 else ""
