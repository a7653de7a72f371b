"""However a merge ends, the person's files are all old or all new, and their git works."""

import os
import signal

import psutil
import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.embedded import in_a_process, start  # noqa: F401 - a fixture
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.certifies(983), needs_bwrap]

# Git writes files in the order of their names, so the filter of `slow` runs halfway.
CHANGE = "rm gone kind; mkdir kind; for f in a hello.txt kind/b slow z; do echo new > $f; done"
FILES = "grep -r . --exclude-dir=.git --exclude='.git*' --exclude=check.sh | sort"
OLD = ["gone:old", "hello.txt:hello", "kind:old", "mine:edit", "z:old"]
NEW = ["a:new", "hello.txt:new", "kind/b:new", "mine:edit", "slow:new", "z:new"]
WAIT = "echo $$ > ../pid; mv ../pid ../halfway; until [ -e ../go ]; do sleep 0.05; done; cat"


@pytest.fixture
def shop(start):  # noqa: F811
    with start({"dev": {"check": "true", "merge": "auto"}}) as shop:
        shop.commit("dev", "for f in gone kind mine z; do echo old > $f; done")
        shop.git("dev", "echo edit > mine; echo 'slow filter=slow' > .git/info/attributes")
        shop.git("dev", "git config filter.slow.required true; git config filter.slow.clean cat")
        yield shop
        (shop.folder / "go").touch()


def merge_with(shop, smudge):
    shop.git("dev", f"git config filter.slow.smudge '{smudge}'")
    return shop.file("dev", *work(CHANGE))


def halfway(shop):
    """Return the process group of the git that writes the files."""
    shop.wait((shop.folder / "halfway").exists)
    return os.getpgid(int((shop.folder / "halfway").read_text()))


def assert_whole(shop, files):
    assert shop.git("dev", FILES).split() == files
    assert shop.git("dev", "git status --short") == "M mine"
    shop.git("dev", "git commit -qam 'By a person'")


def has_ended(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@in_a_process
def test_git_finishes_although_the_node_is_killed(shop):
    merge_with(shop, WAIT)
    group = halfway(shop)
    shop.process.kill()
    shop.process.wait()
    (shop.folder / "go").touch()
    shop.wait(lambda: has_ended(group))
    assert_whole(shop, NEW)


@pytest.mark.parametrize("fault", ["false", "printf ne > hello.txt; : > a; false", "kill -9 0"])
def test_a_merge_that_fails_halfway_is_undone(shop, fault):
    key = merge_with(shop, fault)
    shop.wait(lambda: shop.waiting(key))
    assert_whole(shop, OLD)


@in_a_process
def test_after_a_crash_of_both_the_merge_is_made_whole(shop):
    key = merge_with(shop, WAIT)
    group = halfway(shop)
    shop.process.send_signal(signal.SIGSTOP)
    os.killpg(group, signal.SIGKILL)
    (shop.folder / "go").touch()
    shop.restart()
    shop.wait(lambda: shop.item(key)["state"] in ("done", "review"))
    assert_whole(shop, NEW)


def test_an_edit_after_half_a_merge_stays(shop):
    key = merge_with(shop, "echo typed > hello.txt; false")
    shop.wait(lambda: shop.waiting(key))
    assert shop.git("dev", "git status --short").split() == ["M", "hello.txt", "M", "mine"]
    assert shop.git("dev", "cat hello.txt") == "typed"


def test_the_lock_of_the_persons_own_git_stays(shop):
    shop.git("dev", "touch .git/index.lock")
    key = merge_with(shop, "cat")
    shop.wait(lambda: shop.waiting(key))
    shop.git("dev", "rm .git/index.lock")
    assert_whole(shop, OLD)
