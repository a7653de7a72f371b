"""A repository with many branches, as after many items."""

import asyncio

import pytest

from crewlet.agents.workspaces.clone import HEADS, MAX_LOOSE
from crewlet.features.landing.checks.git.own_checkout import OwnCheckout
from tests.agents.workspaces.conftest import person, sh
from tests.agents.workspaces.test_checkouts import COMMIT, Machine
from tests.agents.workspaces.test_damaged_clone import in_clone

pytestmark = pytest.mark.real

MANY = f"for n in $(seq 0 {MAX_LOOSE}); do git branch old/a/$n; done; git push -q --all"


@pytest.fixture
def node(tmp_path, origin):
    node = Machine(tmp_path / "1", origin)
    node.work("true")
    return node


def test_the_clone_is_packed_and_a_turn_sees_each_branch(tmp_path, origin, node):
    person(origin, f"{COMMIT}; {MANY}")
    assert int(node.work("git branch -r | grep -c old/")) == MAX_LOOSE + 1
    assert in_clone(tmp_path, "find refs -type f") == ""
    assert in_clone(tmp_path, "git count-objects").startswith("0 objects")


def test_packing_keeps_the_commits_that_no_branch_has(tmp_path, origin, node):
    person(origin, f"{COMMIT}; git push -q")
    lost = node.work("git rev-parse HEAD")
    in_clone(tmp_path, "git repack -dq")
    person(origin, f"git reset -q --hard HEAD~; git push -qf; {MANY}")
    assert node.work(f"git show {lost}:fix") == "x"


def test_a_fetch_of_some_branches_keeps_the_others(origin, node):
    person(origin, "git push -q origin HEAD:gone HEAD:other")
    node.work("true")
    person(origin, f"{COMMIT}; git push -q origin :gone HEAD:trunk")
    repository = asyncio.run(node.service.repository(node.spec))
    refs = asyncio.run(repository.fetch("trunk", "gone"))
    assert refs == {
        HEADS + name: sh(origin, f"git rev-parse {name}") for name in ("trunk", "other")
    }


@pytest.mark.certifies(983)
def test_a_merge_brings_the_commits_that_the_persons_checkout_lacks(tmp_path, origin):
    own = tmp_path / "own"
    sh(tmp_path, f"git clone -q {origin} {own}")
    old = sh(own, "git rev-parse HEAD")
    merge = "git checkout -q trunk; git merge -q --no-ff -m Merge work; git push -q"
    person(origin, f"git checkout -qb work; {COMMIT}; {COMMIT}; {merge}")
    asyncio.run(OwnCheckout(own, "trunk").advance(origin, old, sh(origin, "git rev-parse trunk")))
    assert sh(own, "git fsck --no-progress; git show HEAD^2~:fix") == "x"
