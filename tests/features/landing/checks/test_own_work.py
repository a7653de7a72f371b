"""A merge adds the item's own commits to the base that the person meant, and nothing else."""

import json
import shutil
from itertools import chain, cycle

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.embedded import in_a_process, start  # noqa: F401 - a fixture
from tests.features.landing.checks.shop import (
    PUSH,
    call,
    claim,
    mend,
    run,
    running,
    unclaimed,
    work,
)

pytestmark = [pytest.mark.real, pytest.mark.long, needs_bwrap]

AUTO = {"repo": "dev", "check": "sh check.sh", "merge": "auto"}
PUSHING = (
    "date +%N > own.txt; git add .; git commit -qm Own; git push -f origin HEAD:$(cat to) 2>&1"
)
COMMAND = {"handler": {"command": ["sh", "-c", f"{PUSHING}; true"]}}
ADD_SECRET = "echo key > secrets.env; echo kept > kept"
AMEND = "git rm -q secrets.env; git commit -q --amend --no-edit"
A = "echo a > a.txt"


@pytest.fixture
def shop(start):  # noqa: F811
    seats = {"dev": AUTO, "second": AUTO, "asks": AUTO | {"merge": "ask"}}
    with start(seats | {"own": AUTO | {"role": COMMAND}, "far": AUTO | {"repo": "far"}}) as shop:
        yield shop


def begun(shop, command=A, seat="dev"):
    """Return an item whose work is pushed, but not claimed."""
    key = shop.file(seat, *unclaimed(command))
    shop.after(key)
    return key


def next_turn(shop, key, *steps, **change):
    turns = len(shop.events(key, "agent_turn_completed"))
    shop.plans[key] = list(steps)
    shop.write("work.set", key=key, **(change or {"comment": "Go on."}))
    shop.after(key, turns + 1)


def go_on(shop, key, *steps, **change):
    next_turn(shop, key, *steps, **change)
    shop.despite_words(key)


def merged(shop, key):
    """Return the files that the item's merge has changed in main."""
    shop.wait(lambda: shop.item(key)["state"] == "done", 40)
    assert shop.git("dev", "git log -1 --format=%s main").startswith(f"Merge {key}:")
    return shop.git("dev", "git diff --name-only main~ main").split()


def history_of(shop, name, branch="main"):
    return shop.git("dev", f"git log --full-history --oneline {branch} -- {name}")


def restore(shop, backup):
    shop.stop()
    shutil.rmtree(shop.data)
    shop.text("restore", str(backup))
    shop.start()


# -- the base ----------------------------------------------------------------------------


@pytest.mark.certifies(985)
@pytest.mark.parametrize("then", ["nothing", "no workspaces", "restore"])
@in_a_process
def test_the_base_stays_when_the_person_switches(shop, then):
    shop.commit("dev", "git switch -qc experiment; echo wip > wip.txt")
    if then == "no workspaces":
        begun(shop)
        shutil.rmtree(shop.data / "workspaces")
    elif then == "restore":
        shop.text("backup", str(shop.folder / "backup"))
        restore(shop, shop.folder / "backup")
    assert merged(shop, shop.file("dev", *work(A))) == ["a.txt"]


@pytest.mark.certifies(985)
def test_doctor_shows_the_base_that_the_node_keeps(shop):
    shop.git("dev", "git switch -qc experiment")
    said = shop.command("doctor", str(shop.folder / "company.yaml"), "--offline").stdout
    assert b"repository dev: the base main is at" in said


@pytest.mark.certifies(985)
def test_a_base_that_is_gone_holds_the_seat(shop):
    shop.git("dev", "git branch -m trunk")
    key = shop.file("dev", *work(A))
    shop.wait(lambda: "workspace.base" in str(shop.call("why", handle="dev")) or shop.requests[key])
    assert not shop.requests[key]


@pytest.mark.certifies(985)
@in_a_process
def test_a_yes_for_a_base_that_is_gone_is_asked_again_for_the_new_one(shop):
    key = shop.file("asks", *work(A))
    shop.after(key)
    shop.git("dev", "git branch -m trunk")
    file = shop.folder / "company.yaml"
    file.write_text(file.read_text().replace('"repo": "dev"', '"repo": "dev", "base": "trunk"'))
    shop.restart()
    shop.say(key, "yes")
    shop.wait(lambda: [row for row in shop.waiting(key) if row["base"] == "trunk"], 60)
    assert not history_of(shop, "a.txt", "trunk")


# -- commits that the base has lost ------------------------------------------------------


@pytest.mark.certifies(986)
@pytest.mark.parametrize(
    ("person", "agent"),
    [
        (AMEND, "true"),
        (AMEND, "git merge -q origin/main"),
        (AMEND, "git rebase -q origin/main"),
        ("git reset -q --hard HEAD~", "true"),
        (
            "git checkout -q --orphan new; git rm -qf secrets.env; "
            "git commit -qm New; git branch -M main",
            "true",
        ),
    ],
    ids=["amend", "merge", "rebase", "reset", "new history"],
)
def test_a_commit_that_was_taken_off_stays_off(shop, person, agent):
    shop.commit("dev", ADD_SECRET)
    key = begun(shop)
    shop.git("dev", person)
    push = call("workspace_push", message="Add b", force=True)
    go_on(shop, key, run(f"{agent}; echo b > b.txt"), push, claim(), "Done.")
    assert merged(shop, key) == ["a.txt", "b.txt"]
    assert not history_of(shop, "secrets.env")


@pytest.mark.certifies(986)
def test_a_commit_that_only_the_agent_has_fetched_stays_off(shop):
    def first(script, step):
        return lambda key: (shop.git("dev", script), step)[1]

    pull = first(f"{ADD_SECRET}; git add .; git commit -qm Oops", run(f"git pull origin main; {A}"))
    key = shop.file("dev", pull, first(AMEND, PUSH), claim(), "Done.")
    assert merged(shop, key) == ["a.txt"]
    assert "replayed" in shop.branch(key)["check"]["text"]


@pytest.mark.certifies(986)
def test_a_yes_holds_for_the_change_and_brings_back_no_other_item(shop):
    merged(shop, shop.file("dev", *work("echo three > three.txt")))
    key = shop.file("asks", *work(A))
    shop.after(key)
    shop.git("dev", "git reset -q --hard HEAD~")
    old = shop.say(key, "yes")["commit"]
    assert merged(shop, key) == ["a.txt"]
    assert old[:12] in shop.branch(key)["check"]["text"]
    assert old in shop.git(
        "data/workspaces/clones", "for one in *.git; do git -C $one for-each-ref; done"
    )


@pytest.mark.certifies(986)
def test_new_work_does_not_bring_back_the_items_own_undone_merge(shop):
    key = shop.file("dev", *work(A))
    shop.after(key)
    shop.git("dev", "git reset -q --hard HEAD~")
    go_on(shop, key, *work("echo b > b.txt"))
    assert merged(shop, key) == ["b.txt"]


@pytest.mark.certifies(986)
def test_a_conflict_goes_back_on_a_branch_without_the_lost_commit(shop):
    shop.commit("dev", f"{ADD_SECRET}; echo password >> hello.txt")
    key = begun(shop, f"{A}; echo more >> hello.txt; echo more >> secrets.env")
    shop.git("dev", "git reset -q --hard HEAD~")
    go_on(shop, key, claim(), "Done.", *mend("echo more >> hello.txt"))
    assert merged(shop, key) == ["a.txt", "hello.txt"]
    assert "lacks the changes to hello.txt, secrets.env" in shop.requests[key][-1]
    assert "password" not in shop.git("dev", "git log -p --branches")


@pytest.mark.certifies(986)
def test_work_that_lacks_a_part_after_a_conflict_is_not_merged(shop):
    shop.commit("dev", ADD_SECRET)
    key = begun(shop, f"{A}; echo more >> secrets.env")
    shop.git("dev", AMEND)
    for _ in range(2):
        go_on(shop, key, claim(), "Done.", "I give up.")
    assert not shop.has("dev", "a.txt")
    assert shop.item(key)["questions"]


@pytest.mark.certifies(986)
def test_a_person_is_asked_if_the_server_refuses_the_replay(shop):
    shop.commit("dev", ADD_SECRET)
    key = begun(shop)
    shop.git("dev", f"{AMEND}; git config receive.denyNonFastForwards true")
    go_on(shop, key, claim(), "Done.")
    assert not shop.has("dev", "secrets.env")
    assert "non-fast-forward" in json.dumps(shop.item(key)["comments"])


@pytest.mark.certifies(986)
@pytest.mark.parametrize(
    ("agent", "why"),
    [
        ("git reset -q --soft origin/main", "has lost of secrets.env"),
        ("git reset -q --hard origin/experiment", "contains the branch experiment"),
    ],
)
def test_auto_asks_about_work_that_has_taken_in_other_commits(shop, agent, why):
    shop.commit("dev", "git switch -qc experiment; echo wip > wip.txt")
    shop.commit("dev", f"git switch -q main; {ADD_SECRET}")
    key = begun(shop)
    shop.git("dev", AMEND)
    push = call("workspace_push", message="All in one", force=True)
    next_turn(shop, key, run(f"{agent}; {A}"), push, claim(), "Done.")
    assert not shop.has("dev", "a.txt")
    assert why in shop.waiting(key)[0]["check"]


# -- whose branch it is ------------------------------------------------------------------


@pytest.mark.certifies(987)
@in_a_process
def test_after_a_restore_a_new_item_does_not_get_the_work_of_its_key(shop):
    shop.text("backup", str(shop.folder / "backup"))
    key = begun(shop, "echo refused > refused.txt")
    restore(shop, shop.folder / "backup")
    shop.plans[key] = work(A)
    shop.write("work.new", title="Another", assignee="dev")
    assert merged(shop, key) == ["a.txt"]


@pytest.mark.certifies(987)
def test_a_branch_that_the_item_did_not_make_stays_as_it_is(shop):
    shop.commit("dev", "git switch -qc crewlet/dev/eng-1; echo theirs > theirs.txt")
    theirs = shop.git("dev", "git rev-parse HEAD; git switch -q main")
    key = begun(shop)
    go_on(shop, key, *work("echo b > b.txt"))
    assert merged(shop, key) == ["a.txt", "b.txt"]
    assert shop.git("dev", "git rev-parse crewlet/dev/eng-1") == theirs


@pytest.mark.certifies(988)
def test_an_item_keeps_its_work_from_assignee_to_assignee(shop):
    key = begun(shop)
    go_on(shop, key, *unclaimed("cp a.txt b.txt"), assignee="second")
    go_on(shop, key, *work("cp b.txt c.txt"), assignee="dev")
    assert merged(shop, key) == ["a.txt", "b.txt", "c.txt"]
    assert shop.git("dev", "git branch --list 'crewlet/*'") == "crewlet/dev/eng-1"


@pytest.mark.certifies(988)
def test_an_agent_hands_its_item_on_before_it_has_pushed(start):  # noqa: F811
    hand_on = call("work_update", key="ENG-1", assignee="second")
    first = iter([run(A), hand_on, PUSH, "Please add docs."])
    second = chain([run("cp a.txt docs.txt"), PUSH], cycle([claim()("ENG-1"), "Done."]))

    def answer(asked):
        is_second = any("addressed: second" in one["text"] for one in asked.messages)
        return next(second if is_second else first, "Thanks.")

    with start({"dev": AUTO, "second": AUTO}, answers=None) as shop:
        shop.plans["ENG-1"] = answer
        shop.write("work.new", title="Some work", assignee="dev")
        assert merged(shop, "ENG-1") == ["a.txt", "docs.txt"]


@pytest.mark.certifies(988)
def test_work_that_waited_for_a_person_still_does_with_a_new_assignee(shop):
    key = shop.file("asks", *work(A))
    shop.after(key)
    go_on(shop, key, *work("echo b > b.txt"), assignee="dev")
    shop.wait(lambda: [row["handle"] for row in shop.waiting(key)] == ["dev"], 40)
    shop.say(key, "yes")
    assert merged(shop, key) == ["a.txt", "b.txt"]


@pytest.mark.certifies(988, 1944)
def test_a_new_assignee_with_another_repository_starts_anew(shop):
    key = begun(shop)
    go_on(shop, key, *work("echo b > b.txt"), assignee="far")
    assert "passed work of dev on crewlet/dev/eng-1" in shop.requests[key][-1]
    assert not shop.has("far", "b.txt")
    next_turn(shop, key, claim("review"), "Ready.")
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert shop.git("far", "git diff --name-only main~ main") == "b.txt"
    assert not shop.has("dev", "a.txt")


@pytest.mark.certifies(2565)
@pytest.mark.parametrize(
    "by_hand",
    [
        "git merge --no-ff -qm Merge BRANCH",
        "git merge --squash -q BRANCH; git commit -qm Squash",
        "git branch -qD BRANCH",
    ],
    ids=["merged", "squashed", "deleted"],
)
def test_a_colleagues_branch_that_a_person_has_dealt_with_refuses_nothing(shop, by_hand):
    key = begun(shop)
    go_on(shop, key, *work("echo b > b.txt"), assignee="far")
    assert "passed work of dev" in shop.requests[key][-1]
    shop.git("dev", by_hand.replace("BRANCH", "crewlet/dev/eng-1"))
    go_on(shop, key, claim(), "Finished.")
    shop.reaches(key, "done")
    assert shop.has("far", "b.txt")


@pytest.mark.certifies(988)
def test_the_new_assignee_may_push_the_branch(shop):
    key = begun(shop, "echo crewlet/dev/eng-1 > to")
    go_on(shop, key, assignee="own")
    assert history_of(shop, "own.txt", "crewlet/dev/eng-1")


@pytest.mark.certifies(988)
def test_the_former_assignee_may_not_push_the_branch(shop):
    shop.commit("dev", "echo crewlet/own/eng-1 > to")
    key = begun(shop, seat="own")
    go_on(shop, key, *unclaimed(A), assignee="dev")
    shop.wait(lambda: history_of(shop, "a.txt", "--branches"), 40)  # `own` has a turn too
    shop.after(shop.file("own"))
    assert history_of(shop, "a.txt", "crewlet/own/eng-1")


# -- the change itself -------------------------------------------------------------------


@pytest.mark.certifies(989)
def test_markers_go_back_to_the_agent(shop):
    key = begun(shop, "echo agent > hello.txt")
    shop.commit("dev", "echo person > hello.txt")
    go_on(shop, key, *work("git merge origin/main; git add ."), *mend("echo both > hello.txt"))
    assert shop.git("dev", "git show main:hello.txt") == "both"


def test_a_renamed_file_shows_only_its_changed_line(shop):
    shop.commit("dev", "seq 400 > old")
    diff = shop.diff("dev", begun(shop, f"git mv old new; echo 401 >> new; {A}"))
    assert list(diff) == ["a.txt", "new"]
    assert "rename from old" in diff["new"]


@pytest.mark.certifies(980)
def test_personal_settings_make_no_merge_fail(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    with running({"dev": AUTO}) as shop:
        for one in (
            "merge.verifySignatures 1",
            "pull.twohead ours",
            "branch.main.mergeOptions -sours",
        ):
            shop.git("dev", f"git config --global {one}")
        assert merged(shop, shop.file("dev", *work(A))) == ["a.txt"]
