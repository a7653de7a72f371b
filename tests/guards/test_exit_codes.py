"""A process that a signal has killed has failed. Its exit code is negative."""

import asyncio

import pytest

from crewlet.agents.workspaces.git import GitFailed, git
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, pytest.mark.quick]


@pytest.mark.certifies(840)
def test_work_whose_check_is_killed_is_not_merged():
    # A sandbox would turn the signal into a positive code. The company file reads `$$` as `$`.
    check = {"check": "[ ! -e a.txt ] || kill -KILL $$$$", "check_retries": 0, "sandbox": "off"}
    with embedded({"dev": check | {"merge": "auto"}}) as shop:
        key = shop.file("dev", *work("touch a.txt"))
        shop.after(key)
        (checked,) = shop.verdicts(key)
        assert checked["verdict"] == "failed" and "ended with exit code -9" in checked["text"]
        assert not shop.has("dev", "a.txt")


def test_a_killed_git_has_failed():
    with pytest.raises(GitFailed, match="exit -9"):
        asyncio.run(git(None, "-c", "alias.die=!kill -KILL $PPID", "die"))
