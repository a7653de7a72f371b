"""A merge finds the person's files, wherever their git folder is."""

import pytest

from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import make_repository, work

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.certifies(1673)]

SUBMODULE = "git init -q top; git -C top -c protocol.file.allow=always submodule -q add ../app"
LAYOUTS = {
    "submodule": (SUBMODULE, "top/app", "top/app"),
    "link": ("mv app/.git store; ln -s ../store app/.git", "app", "app"),
    "link to a .git": ("mkdir far; mv app/.git far; ln -s ../far/.git app/.git", "app", "app"),
    "separate": ("git -C app init -q --separate-git-dir ../store", "app", "app"),
    "tree of a submodule": (f"{SUBMODULE}; git -C top/app worktree add ../../b", "b", "top/app"),
    "linked tree": ("git -C app worktree add ../b", "b", "app"),
    "git folder": ("true", "app/.git", "app"),
}
"""The script that makes it, `repo`, and the folder that has `main` checked out."""


@pytest.mark.parametrize(("script", "repo", "files"), LAYOUTS.values(), ids=LAYOUTS)
def test_a_merge_updates_the_folder_that_has_the_base(tmp_path, script, repo, files):
    make_repository(tmp_path / "app", "true")
    sh(tmp_path, f"{script}; echo edit > {files}/hello.txt")
    keys = {"repo": str(tmp_path / repo), "base": "main", "check": "true", "merge": "auto"}
    with embedded({"dev": keys}) as shop:
        assert shop.after(shop.file("dev", *work("touch new")))["state"] == "done"
    assert list(tmp_path.rglob("new")) == [tmp_path / files / "new"]
    assert sh(tmp_path / files, "git status --short") == "M hello.txt"
