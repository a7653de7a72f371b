"""A person squashes an agent's work with git, and the work goes on."""

import pytest

from crewlet.features.landing.checks.background import lander
from crewlet.features.landing.checks.merging import by_hand
from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import call, claim, run, work
from tests.features.landing.checks.test_own_work import AUTO, go_on
from tests.features.landing.forge.reopening import SETTINGS, setting

pytestmark = [pytest.mark.real, pytest.mark.certifies(1550, 1551)]

KEY = "ENG-1"
BRANCH = "crewlet/dev/eng-1"
BACK = setting("timeout", 5)
DEBUG = setting("level", "debug")


@pytest.fixture
def shop(monkeypatch):
    monkeypatch.setattr(lander, "ROUND_EVERY_S", 0.3)
    monkeypatch.setattr(lander, "FULL_ROUND_EVERY_S", 0.3)
    with embedded({"dev": AUTO}) as shop:
        shop.commit("dev", SETTINGS)
        edits = f"{setting('timeout', 1)}; {setting('retries', 3)}"
        shop.after(shop.file("dev", *work(edits, "review")))
        yield shop


def squash(shop):
    shop.commit("dev", f"git merge -q --squash {BRANCH}")
    shop.reaches(KEY, "done")


def in_checkout(shop, script):
    [path] = shop.host.workspaces().records("dev")
    return sh(path, script)


def on_branch(shop, script):
    shop.git("dev", f"git switch -q {BRANCH}; {script}; git switch -q main")


def settings(shop, ref="main"):
    return " ".join(shop.git("dev", f"git show {ref}:app.txt").split())


def test_a_comment_comes_before_the_node_has_seen_the_squash(shop, monkeypatch):
    monkeypatch.setattr(by_hand.MergesByHand, "_waits", lambda self, row: False)
    shop.commit("dev", f"git merge -q --squash {BRANCH}")
    go_on(shop, KEY, *work(BACK))
    assert settings(shop) == "timeout=5 retries=3 level=info"


def test_a_turn_that_only_talks_leaves_the_item_merged(shop):
    squash(shop)
    go_on(shop, KEY, "You are welcome.")
    assert shop.item(KEY)["state"] == "done"
    assert list(shop.diff("dev", KEY)) == ["app.txt"]
    assert shop.git("dev", "git branch") == "* main"


@pytest.mark.quick
def test_work_that_was_not_pushed_moves_to_the_base(shop):
    in_checkout(shop, f"{BACK}; git commit -qam 'Wait longer'; {DEBUG}; echo e > e.txt")
    squash(shop)
    go_on(shop, KEY, *work("git merge origin/main"))
    assert settings(shop) == "timeout=5 retries=3 level=debug"
    assert shop.has("dev", "e.txt")
    assert shop.git("dev", "git log --format=%s main~..main^2") == "Do the work\nWait longer"


@pytest.mark.parametrize("how", ["", "--amend"])
def test_a_persons_later_commit_keeps_its_author(shop, how):
    squash(shop)
    on_branch(shop, f"{DEBUG}; git commit -qam Debug --author='Bo <bo@example.org>' {how}")
    go_on(shop, KEY, *work(BACK))
    assert settings(shop) == "timeout=5 retries=3 level=debug"
    assert shop.git("dev", "git log --format=%an --grep=Debug main") == "Bo"
    assert "came after the merge" in shop.requests[KEY][-1]


def test_an_amended_commit_that_takes_back_a_part_keeps_a_branch(shop):
    squash(shop)
    on_branch(shop, f"{BACK}; git commit -qam Less --amend")
    amended = shop.git("dev", f"git rev-parse {BRANCH}")
    go_on(shop, KEY, "You are welcome.")
    copy = f"{BRANCH}-at-{amended[:7]}"
    assert shop.git("dev", f"git branch --contains {amended}").split() == [copy]
    assert copy in shop.requests[KEY][-1]


def test_an_amendment_that_was_not_pushed_keeps_a_branch_in_the_checkout(shop):
    amended = in_checkout(shop, f"{BACK}; git commit -qam Less --amend; git rev-parse HEAD").strip()
    squash(shop)
    go_on(shop, KEY, "You are welcome.")
    copy = f"{BRANCH}-at-{amended[:7]}"
    assert in_checkout(shop, f"git branch --contains {amended}").split() == [copy]
    assert copy in shop.requests[KEY][-1]

    go_on(shop, KEY, *work(DEBUG))
    assert "level=debug" in settings(shop)
    workspaces = shop.host.workspaces()
    [(path, record)] = workspaces.records("dev").items()
    assert shop.on_node(workspaces.unpushed(path, record)) == "1 commit"

    in_checkout(shop, f"git branch -m {copy} {BRANCH}-at-startup")
    assert shop.on_node(workspaces._checkout(path, record).unpushed()) == "1 commit"


def test_nobody_is_told_to_delete_a_branch_that_could_not_be_copied(shop):
    squash(shop)
    on_branch(shop, f"{BACK}; git commit -qam Less --amend")
    amended = shop.git("dev", f"git rev-parse {BRANCH}")
    shop.git("dev", f"git branch {BRANCH}-at-{amended[:7]}/in-the-way")
    go_on(shop, KEY, "You are welcome.")
    assert shop.git("dev", f"git rev-parse {BRANCH}") == amended
    assert "could not be copied" in shop.requests[KEY][-1]
    assert "Force your push" not in shop.requests[KEY][-1]


def test_the_item_names_a_commit_that_the_squash_lacks(shop):
    on_branch(shop, f"{DEBUG}; git commit -qam Debug")
    shop.commit("dev", f"git merge -q --squash {BRANCH}~")
    late = shop.git("dev", f"git rev-parse {BRANCH}")
    assert f"Not merged: {late[:7]}" in shop.landing(KEY, "merged")["check"]["text"]


@pytest.mark.parametrize("place", [in_checkout, on_branch])
def test_later_work_with_a_conflict_stays_and_the_agent_is_told_how_to_go_on(shop, place):
    squash(shop)
    rebase = f"git rebase --onto origin/main {shop.branch(KEY)['head'][:12]}"
    place(shop, f"{DEBUG}; git commit -qam Debug")
    shop.commit("dev", setting("level", "error"))
    push = call("workspace_push", message="Wait longer", force=True)
    go_on(shop, KEY, run(f"{rebase} -X theirs; {BACK}"), push, claim(), "Done.")
    assert rebase in shop.requests[KEY][4]
    assert settings(shop) == "timeout=5 retries=3 level=debug"


def test_work_that_the_base_has_lost_again_keeps_a_branch(shop):
    squash(shop)
    old = shop.branch(KEY)["head"]
    shop.git("dev", "git reset -q --hard HEAD~")
    go_on(shop, KEY, *work(DEBUG))
    assert settings(shop) == "timeout=5 retries=1 level=debug"
    assert shop.git("dev", f"git rev-parse {BRANCH}-at-{old[:7]}") == old


@pytest.mark.parametrize("rule", ["denyDeletes", "denyNonFastForwards"])
def test_a_server_allows_only_one_way_to_replace_the_branch(shop, rule):
    squash(shop)
    shop.git("dev", f"git config receive.{rule} true")
    go_on(shop, KEY, *work(BACK))
    assert settings(shop) == "timeout=5 retries=3 level=info"


def test_if_it_allows_none_the_work_waits_until_a_person_deletes_the_branch(shop):
    squash(shop)
    shop.git("dev", "git config receive.denyDeletes 1; git config receive.denyNonFastForwards 1")
    go_on(shop, KEY, *work(BACK))
    assert "ask a person to delete that branch" in shop.requests[KEY][4]
    assert "the push failed" in shop.branch(KEY)["unpushed"]
    shop.git("dev", f"git branch -qD {BRANCH}")
    go_on(shop, KEY, *work("true"))
    assert settings(shop) == "timeout=5 retries=3 level=info"
