from __future__ import annotations

import subprocess
from pathlib import Path

import pytest


def sh(folder: Path, script: str) -> str:
    done = subprocess.run(
        ["sh", "-ec", script], cwd=folder, capture_output=True, text=True, check=False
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
