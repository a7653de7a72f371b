"""What a node trusts after a new boot, and what it flushes. These tests need no root."""

import asyncio
import os
import shutil

import pytest

from actors import syscalls
from crewlet.agents.workspaces import durable
from crewlet.agents.workspaces.unflushed import UnflushedCheckouts
from crewlet.common import disk
from crewlet.errors import SeatBlocked
from tests.agents.workspaces.conftest import origin, sh  # noqa: F401 - a fixture
from tests.agents.workspaces.test_checkouts import COMMIT, Machine

pytestmark = [pytest.mark.real, pytest.mark.usefixtures("origin")]

OBJECT = "objects/$(git rev-parse {} | sed 's,..,&/,')"


@pytest.fixture
def node_of(tmp_path, monkeypatch):
    """Makes a node of the named boot, which never ends cleanly."""

    def node_of(boot):
        monkeypatch.setattr(syscalls, "boot_id", lambda: boot)
        return Machine(tmp_path / "1", tmp_path / "origin.git")

    monkeypatch.setattr(UnflushedCheckouts, "end", lambda self: asyncio.sleep(0))
    return node_of


@pytest.mark.quick
@pytest.mark.certifies(1362)
def test_only_a_checkout_that_was_in_use_is_set_aside(node_of):
    node = node_of("monday")
    node.work("echo edit > draft", "idle")
    asyncio.run(node.service._unflushed.flush())
    node.work(f"{COMMIT}; git push -q; touch emptied")
    assert node_of("monday").work("ls emptied") == "emptied"

    node = node_of("tuesday")
    assert node.work("cat draft", "idle") == "edit"
    assert node.work("ls").split() == ["README", "fix"]
    assert "that you had not pushed are gone" in node.notes
    assert len(list(node.path.parent.glob("*.damaged-*/emptied"))) == 1
    node.work("true")
    assert "are gone" not in node.notes


@pytest.mark.certifies(1362)
def test_no_cache_clone_or_lock_of_a_push_outlasts_a_cut(node_of, tmp_path):
    node = node_of("monday")
    branch = node.work(f"{COMMIT}; git push -q; git branch --show-current")
    with node.service.caches.open("dev", "check") as cache:
        (cache / "package").touch()
    sh(tmp_path, f"touch -t 202001010000 origin.git/refs/heads/{branch}.lock")
    sh(tmp_path, "cd 1/workspaces/clones/*; : > config")

    node_of("tuesday").work(f"{COMMIT}; git push -q")
    assert not cache.exists()
    assert sh(tmp_path, "git -C 1/workspaces/clones/* config core.bare") == "true"


@pytest.mark.certifies(1360)
def test_the_push_of_a_turns_own_git_is_flushed(node_of, tmp_path, monkeypatch):
    repo = tmp_path / "origin.git"
    name, _, value = durable.flush_settings()[0].partition("=")
    sh(repo, f"echo 'git config {name} > seen' > hooks/update; chmod +x hooks/update")
    node = node_of("monday")
    ref = repo / node.work(f"{COMMIT}; git push -q; git symbolic-ref HEAD")
    assert sh(repo, "cat seen") == value

    flushed = set()
    monkeypatch.setattr(disk, "flush", flushed.update)
    blob = repo / node.work(f"echo {OBJECT.format('HEAD:fix')}")
    assert flushed >= {blob, blob.parent, ref, ref.parent, ref.parent.parent}


@pytest.mark.parametrize(
    ("version", "setting"),
    [("2.35.8", "core.fsyncObjectFiles=true"), ("2.39.5 (Apple Git-154)", "core.fsync=all")],
)
def test_each_git_gets_the_setting_that_it_knows(tmp_path, monkeypatch, version, setting):
    (tmp_path / "git").write_text(f"#!/bin/sh\necho 'git version {version}'\n")
    shutil.copymode("/bin/sh", tmp_path / "git")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    assert durable.flush_settings.__wrapped__()[0] == setting


@pytest.mark.certifies(1364)
@pytest.mark.parametrize(
    "damage",
    [
        *(f": > {OBJECT.format(name)}" for name in ("trunk", "trunk:", "trunk:README")),
        *(f"rm {OBJECT.format(name)}" for name in ("trunk", "trunk:", "trunk:README")),
        ": > refs/heads/trunk",
        ": > refs/heads/other",
        ": > HEAD",
        "echo noise > packed-refs",
        "echo '[noise' > config",
    ],
)
def test_a_damaged_repository_needs_a_person(node_of, tmp_path, damage):
    sh(tmp_path / "origin.git", f"chmod -R u+w .; {damage}")
    with pytest.raises(SeatBlocked) as raised:
        node_of("monday").work("true")
    assert raised.value.fix, raised.value
