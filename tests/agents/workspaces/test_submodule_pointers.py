"""A push changes a submodule's pointer only if the agent has moved that submodule."""

import re

import pytest

from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.agents.workspaces.test_following import LOCAL
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import PUSH, claim, make_repository, run, work
from tests.features.landing.checks.test_own_work import next_turn

pytestmark = [pytest.mark.real, pytest.mark.long, needs_bwrap, pytest.mark.certifies(1674)]

LIB = "'vendor/[l] ä'"
MERGE = "git merge -q --no-edit origin/main"
KEYS = {"check": "true", "merge": "ask", "network": [], "read": []}


def move(tag):
    return f"git -C {LIB} checkout -q {tag}"


@pytest.fixture
def shop(request):
    """The submodule has the tags v1 to v3, and the base has v2."""
    with embedded({"dev": KEYS | getattr(request, "param", {})}) as shop:
        make_repository(shop.folder / "lib", "true")
        tagged = "echo $v > hello.txt; git commit -qam $v; git tag $v"
        sh(shop.folder / "lib", f"for v in v1 v2 v3; do {tagged}; done")
        shop.commit("dev", f"{LOCAL} submodule -q add --name lib ../lib {LIB}; {move('v2')}")
        yield shop


def pointer(shop, branch="crewlet/dev/eng-1"):
    return shop.git("dev", f"git -C ../lib describe --tags $(git rev-parse {branch}:{LIB})")


def open_item(shop):
    shop.after(key := shop.file("dev", run("touch a"), PUSH, "Pushed."))
    return key


@pytest.mark.parametrize(
    ("tag", "script"),
    [
        ("v3", MERGE),
        ("v1", MERGE),
        ("v3", f"{MERGE} --no-commit"),
        ("v3", f"{move('v1')}; {move('v2')}; {MERGE}"),
    ],
)
def test_the_bases_update_of_a_submodule_outlasts_the_agents_merge(shop, tag, script):
    key = open_item(shop)
    shop.commit("dev", move(tag))
    next_turn(shop, key, *work(f"{script}; touch b"))
    assert pointer(shop) == tag
    assert "Still not pushed" not in shop.requests[key][-1]
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert pointer(shop, "main") == tag


@pytest.mark.parametrize(
    ("scripts", "tag"),
    [
        ([move("v1")], "v1"),
        ([move("v3"), move("v2")], "v2"),
        ([f"{move('v3')}; git commit -qam A; {move('v1')}"], "v1"),
        ([f"git update-index --cacheinfo 160000,$(git -C {LIB} rev-parse v3),{LIB}"], "v3"),
    ],
)
def test_the_agents_last_move_of_a_submodule_or_its_pointer_is_pushed(shop, scripts, tag):
    steps = [step for one in scripts for step in (run(f"{one}; echo 1 >> a"), PUSH)]
    shop.after(shop.file("dev", *steps, "Pushed."))
    assert pointer(shop) == tag


UNCLEAR = {
    "reset": ("true", f"{move('v3')}; git commit -qam A; git reset -q HEAD~", "v3", "v2"),
    "look": (move("v3"), f"git checkout origin/main; git checkout -; {move('v2')}", "v2", "v3"),
    "tried": ("true", f"{move('v3')}; {move('v2')}; {MERGE}", "v2", "v3"),
    "revert": (move("v3"), "git revert --no-edit HEAD", "v3", "v2"),
}


@pytest.mark.parametrize("step", [0, 1])
@pytest.mark.parametrize("story", UNCLEAR)
def test_if_either_may_have_moved_last_the_push_names_a_step_for_each(shop, story, step):
    first, second, *tags = UNCLEAR[story]
    shop.after(key := shop.file("dev", run(f"{first}; touch a"), PUSH, "Pushed."))
    if story == "tried":
        shop.commit("dev", move("v3"))
    commit = shop.git("dev", f"git -C ../lib rev-parse --short=12 {tags[1]}")
    advice = (f"git add {LIB}", f"git -C {LIB} checkout {commit}")[step]
    next_turn(shop, key, run(f"{second}; touch b"), PUSH, run(advice), PUSH, "Pushed.")
    assert re.search(f"Not pushed.*`{re.escape(advice)}`", shop.requests[key][-1])
    assert pointer(shop) == tags[step]
    assert "b" in shop.git("dev", "git ls-tree --name-only crewlet/dev/eng-1").split()


@pytest.mark.parametrize(("script", "tag"), [("true", "v2"), (move("v1"), "v1"), (MERGE, "v3")])
def test_the_commit_has_the_turns_filter_and_hook(shop, script, tag):
    key = open_item(shop)
    shop.commit("dev", move("v3"))
    settings = """
        git config filter.s.clean 'sed s/raw/clean/'; echo 'a filter=s' > .gitattributes
        printf '#!/bin/sh\\necho hooked > b; git add b' > hook; chmod +x hook
        mkdir -p .git/hooks; ln -s ../../hook .git/hooks/pre-commit; echo raw > a"""
    next_turn(shop, key, run(script + settings), PUSH, "Pushed.", "Pushed.")
    assert shop.git("dev", "git show crewlet/dev/eng-1:a") == "clean"
    assert shop.git("dev", "git show crewlet/dev/eng-1:b") == "hooked"
    assert pointer(shop) == tag


@pytest.mark.parametrize("shop", [{"approve": ["push"]}], indirect=True)
def test_an_approved_push_after_a_rebase_leaves_the_pointer(shop):
    key = shop.file("dev", run("touch a; git add a; git commit -qm A"), "Later.", "Later.")
    shop.after(key)
    shop.commit("dev", move("v3"))
    next_turn(shop, key, run("git rebase origin/main"), PUSH, claim(), "Done.")
    assert "vendor" not in str(shop.say(key, "yes"))
    shop.after(key, 3)
    assert pointer(shop) == "v3"


def test_the_files_of_a_removed_submodule_are_not_advised_into_the_commit(shop):
    key = open_item(shop)
    shop.commit("dev", f"git rm -q {LIB}")
    next_turn(shop, key, run(MERGE), PUSH, *work(f"rm -rf {LIB}"))
    assert "no longer a submodule" in shop.requests[key][-1]
    assert shop.git("dev", "git diff --name-only main crewlet/dev/eng-1") == "a"
