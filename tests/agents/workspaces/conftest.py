import os
import subprocess
from pathlib import Path

import pytest

from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from tests.agents.workspaces.git_server import serving

needs_bwrap = pytest.mark.skipif(
    bool(why_unavailable()), reason="bwrap is missing or cannot run here"
)


def sh(folder: Path, script: str, env: dict | None = None) -> str:
    env = {**os.environ, **(env or {})}
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, env=env, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.fixture
def origin(tmp_path: Path) -> Path:
    """A bare repository whose default branch `trunk` has the file README."""
    sh(
        tmp_path,
        "git init -q -b trunk seed; cd seed; echo hello > README; git add .; "
        "git -c user.name=a -c user.email=a@b.example commit -qm first; "
        "git clone -q --bare . ../origin.git",
    )
    return tmp_path / "origin.git"


@pytest.fixture
def site(tmp_path: Path, monkeypatch):
    """The URL of a server for the repositories in `tmp_path`. It needs a token."""
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with serving(tmp_path) as url:
        yield url


def person(origin: Path, script: str, env: dict | None = None) -> str:
    """Run a script in a person's clone of `origin`."""
    folder = origin.with_suffix(".person")
    if not folder.exists():
        sh(origin.parent, f"git clone -q {origin} {folder}")
        sh(folder, "git config user.name p; git config user.email p@b.example")
    return sh(folder, f"git fetch -qp; {script}", env)
