"""A correction after a squash in which a person has changed something merges whole, or not."""

import pytest

from crewlet.features.landing.checks.judging import lost_corrections
from crewlet.features.landing.checks.judging.judge import OLD_GIT
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import mend, work
from tests.features.landing.checks.test_after_a_squash import BACK, BRANCH, DEBUG, KEY, settings
from tests.features.landing.checks.test_own_work import AUTO, go_on
from tests.features.landing.forge.reopening import SETTINGS, setting
from tests.stories.test_wanted_work import meanwhile, why_asked

pytestmark = [pytest.mark.real, pytest.mark.certifies(2556)]

RESTORED = "would restore what the branch has taken back in app.txt"
MERGE = "git merge origin/main"


@pytest.fixture
def shop():
    with embedded({"dev": AUTO}) as shop:
        shop.commit("dev", SETTINGS)
        yield shop


def squash_with_a_change(shop):
    edits = f"{setting('timeout', 1)}; {setting('retries', 3)}; echo draft > notes.txt"
    shop.after(shop.file("dev", *work(edits, "review")))
    shop.commit("dev", f"git merge -q --squash {BRANCH}; git rm -qf notes.txt")


CORRECTION = f"{BACK}; {DEBUG}; git rm -q notes.txt"


@pytest.mark.parametrize(
    "script",
    [
        pytest.param(CORRECTION, marks=pytest.mark.quick, id="the node merges"),
        pytest.param(f"{CORRECTION}; git commit -qam Back; {MERGE}", id="the agent merges"),
    ],
)
def test_a_merge_that_restores_what_was_taken_back_goes_back(shop, script):
    squash_with_a_change(shop)
    go_on(shop, KEY, *work(script), *mend(f"{MERGE}; {BACK}"))
    assert RESTORED in shop.requests[KEY][-1]
    shop.say(KEY, "yes")
    shop.reaches(KEY, "done")
    assert settings(shop) == "timeout=5 retries=3 level=debug"


def both_change_one_file(shop):
    """The branch takes back a commit of its own, of which the base has no copy."""
    first = f"{setting('timeout', 1)}; git commit -qam Less; {BACK}; {setting('retries', 3)}"
    return shop.file("dev", meanwhile(shop.commit, "dev", DEBUG), *work(first))


def test_an_ordinary_change_of_the_same_file_merges(shop):
    assert shop.after(both_change_one_file(shop))["state"] == "done"
    assert settings(shop) == "timeout=5 retries=3 level=debug"


def test_auto_asks_if_git_is_too_old_to_tell(shop, monkeypatch):
    async def old_git(path, *words, git=lost_corrections.git, **more):
        if words[0] == "merge-tree":  # git ends with 129 after an option that it does not know
            words = (words[0], "--of-a-later-git", *words[1:])
        return await git(path, *words, **more)

    monkeypatch.setattr(lost_corrections, "git", old_git)
    assert OLD_GIT in why_asked(shop, both_change_one_file(shop))
    assert shop.after(shop.file("dev", *work("echo a > a.txt")))["state"] == "done"
