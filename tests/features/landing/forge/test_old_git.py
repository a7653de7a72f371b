"""Git before 2.38 has no `merge-tree --write-tree`."""

import asyncio
import os
import shutil

import pytest

from crewlet.agents.workspaces.clone import BareClone
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.runner import Tips
from crewlet.features.landing.forge.pulls import comparison
from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.shop import make_repository

pytestmark = [pytest.mark.real, pytest.mark.quick]

OLD_GIT = """#!/bin/sh
case "$*" in *--write-tree*) echo 'fatal: unknown rev --write-tree' >&2; exit 128; esac
exec {git} "$@"
"""


@pytest.mark.certifies(1343)
def test_an_unknown_result_is_no_conflict(tmp_path, monkeypatch):
    make_repository(app := tmp_path / "app", "")
    for name in ("one", "two"):
        sh(app, f"git switch -qc {name} main; echo {name} > hello.txt; git commit -qam {name}")
    repository = Repository(str(app), BareClone(app / ".git"), {})

    def conflicts(base):
        tips = Tips({"refs/heads/work": "one", "refs/heads/base": base}, "work", "base")
        return asyncio.run(comparison._conflicts(repository, tips))

    assert conflicts("two")
    assert not conflicts("main")

    (tmp_path / "git").write_text(OLD_GIT.format(git=shutil.which("git")))
    (tmp_path / "git").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert not conflicts("main")
