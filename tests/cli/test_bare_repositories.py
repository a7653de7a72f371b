"""With `safe.bareRepository=explicit`, git 3's default, git finds no bare repository by itself."""

# ruff: noqa: F401, F811 - fixtures
import asyncio
from pathlib import Path

import pytest

from crewlet.features.landing.checks.git.own_checkout import checkouts_of
from tests.agents.workspaces.conftest import needs_bwrap
from tests.cli.test_init_workspace import MAKEFILE, commit, examined, key
from tests.cli.test_start import company, crewlet, git, plain_machine

pytestmark = [pytest.mark.certifies(1804), pytest.mark.real]


@pytest.fixture(autouse=True)
def repositories(crewlet, plain_machine):
    commit({"Makefile": MAKEFILE}, branch="trunk")
    git("clone", "-q", "--bare", "app", "app.git")
    git("config", "--global", "safe.bareRepository", "explicit")


@pytest.mark.parametrize("repo", ["app.git", "app/.git", "app"])
def test_init_finds_the_base_and_the_check(crewlet, repo):
    _, out, err = crewlet("init", "-y", "--handler=agent", "--repo", repo)
    spec = company().workspaces["dev"]
    assert "first commit" not in out + err
    assert spec.base == "trunk" and spec.check.startswith("make")


@needs_bwrap
def test_doctor_finds_the_repositorys_tools(crewlet):
    rows = examined(crewlet, ("init", "-y", "--handler=agent", "--repo=app.git"))
    assert rows["make of dev"]["state"] == rows["check of dev"]["state"] == "ok"


def test_a_merge_finds_the_work_trees_of_a_bare_repository():
    git("--git-dir=app.git", "worktree", "add", "-q", "tree", "trunk")
    found = asyncio.run(checkouts_of(str(Path("app.git").resolve())))
    assert "trunk" in [one.branch for one in found]
