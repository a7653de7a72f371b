"""`crewlet undo` takes merged work out of the owner's own repository again."""

import json
import sys

import pytest

from actors.admin import Caller, Refused
from crewlet.features.landing.undo import feature
from tests.features.landing.checks.shop import PUSH, call, claim, run, work
from tests.features.landing.undo.desk import DEV, at_desk

pytestmark = pytest.mark.real

LINES = "printf 'one\\n\\n\\n\\n\\ntwo\\n' > a.txt"


@pytest.fixture
def desk(capfd):
    with at_desk(capfd) as desk:
        yield desk


def requests_of_models(desk):
    return sum(map(len, desk.shop.requests.values()))


@pytest.mark.quick
@pytest.mark.certifies(3850, 3852, 3855, 3856, 3860)
def test_an_undo_lands_without_a_model_and_a_reopened_item_brings_all_of_it_back(desk):
    shop = desk.shop
    key = desk.merged("echo a > a.txt; git add .; git commit -qm 'Add a'; echo b > b.txt")
    before, asked = desk.git("git rev-parse main"), requests_of_models(desk)
    shop.call("seat.pause", handle="dev")

    shown = desk.run("undo", key, "--dry-run")
    assert f"reverts {before[:7]} of ENG-1, in main" in shown and "Add a" in shown
    assert "add --yes" in desk.run("undo", key, code=3)
    assert desk.git("git rev-parse main") == before and "undo" not in desk.git("git branch")

    assert "ENG-1 is undone, as ENG-2. Check passed" in desk.undo(key, "Prices are wrong")
    assert desk.files() == {} and not (shop.folder / "dev/a.txt").exists()
    assert desk.git("git rev-parse main^") == before
    assert "Approved-by: " in desk.git("git log -1 main")
    undone = desk.undone(key)
    assert (undone["reason"], undone["commit"]) == (
        "Prices are wrong",
        desk.git("git rev-parse main"),
    )
    said = f"undone by {undone['by']} in {undone['commit'][:7]}: Prices are wrong"
    assert f"It was {said}" in desk.run("work", "show", key)
    assert f"Undone ENG-1 Some work: {said}" in desk.run("report")
    assert "undone already" in desk.undo(key)
    assert desk.git("git rev-parse main^") == before
    shop.call("seat.resume", handle="dev")

    desk.reopen(key, *work("echo right > b.txt"))
    assert "Prices are wrong" in str(shop.requests[key][asked:]) + desk.asks(key)
    assert list(shop.requests) == [key] and desk.files() == {}
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert desk.files() == {"a.txt": "a", "b.txt": "right"}
    assert "undone" not in shop.item(key) and "Undone" not in desk.run("report")


@pytest.mark.certifies(3860)
def test_the_agent_of_a_reopened_item_is_told_the_reason(desk):
    key = desk.merged("echo a > a.txt")
    desk.undo(key, "Prices are wrong")
    told = []

    def answer(asked):
        told.append("\n".join([asked.system, *(one["text"] for one in asked.messages)]))
        return "I will look."

    desk.shop.plans[key] = answer
    desk.shop.write("work.comment", key=key, text="What happened?")
    desk.shop.after(key, 2)
    assert "The reason: Prices are wrong" in told[-1] and "checkout lacks that work" in told[-1]
    assert desk.shop.item(key)["state"] == "done"
    desk.shop.write("work.set", key=key, state="todo")
    desk.shop.after(key, 3)
    assert "has put that whole change back on your branch" in told[-1]


@pytest.mark.certifies(3861)
def test_automerge_merges_only_another_change_after_an_undo(desk):
    key = desk.merged("echo a > a.txt; echo b > b.txt")
    desk.undo(key)
    desk.reopen(key, claim(), "It was right.", automerge=True)
    assert "automerge merges only a new one" in desk.asks(key)
    desk.shop.plans[key] = work("echo right > b.txt")
    desk.run("refuse", key, "Change b", "--automerge")
    desk.shop.reaches(key, "done")
    assert desk.files() == {"a.txt": "a", "b.txt": "right"}


@pytest.mark.certifies(3861)
def test_undone_work_does_not_return_under_another_key(desk):
    desk.shop.commit("dev", LINES)
    desk.undo(desk.merged("sed -i s/one/uno/ a.txt; echo b > b.txt"))
    desk.merged("sed -i s/two/dos/ a.txt")
    again = desk.shop.file("dev", *work("sed -i s/one/uno/ a.txt"))
    assert "may bring back the undone work of ENG-1 in a.txt" in desk.asks(again)


@pytest.mark.certifies(3851)
def test_the_preview_names_later_merges_and_the_open_work_that_builds_on_it(desk, monkeypatch):
    shop = desk.shop
    key = desk.merged(LINES)
    desk.merged("echo more >> a.txt", title="Extend a")
    desk.merged("echo c > c.txt", title="Unrelated")
    editing = shop.file("dev", *work("echo last >> a.txt", "review"))
    desk.asks(editing)
    blocked = shop.file("ada", blocked_by=[key])
    shop.file("ada")
    shown = desk.preview(key)
    assert [(one["subject"], one["files"]) for one in shown["later"]] == [
        ("Merge ENG-2: Extend a", ["a.txt"])
    ]
    assert {one["key"]: one["why"] for one in shown["open_work"]} == {
        editing: "changes a.txt",
        blocked: "waited for ENG-1",
    }
    assert shown["conflicts"] == ["a.txt"]

    monkeypatch.setattr(sys.stdin, "isatty", lambda: True, raising=False)
    monkeypatch.setattr("click.termui.visible_prompt_func", lambda prompt: "n")
    assert "nothing was done" in desk.run("undo", key, code=1)
    assert "undo" not in desk.git("git branch")
    monkeypatch.setattr("click.termui.visible_prompt_func", lambda prompt: "y")
    assert "ENG-3 is undone" in desk.run("undo", "ENG-3")


@pytest.mark.certifies(3853)
def test_a_conflict_lands_nothing_and_one_command_gives_it_to_the_agent(desk):
    shop = desk.shop
    shop.commit("dev", LINES)
    key = desk.merged("sed -i s/one/uno/ a.txt; echo b > b.txt")
    shop.commit("dev", "sed -i 's/uno/uno!/' a.txt")
    before, asked = desk.git("git rev-parse main"), requests_of_models(desk)
    said = desk.undo(key, "Stay English", code=1)
    assert "conflict with main: a.txt" in said and 'crewlet answer ENG-2 "Mend it"' in said
    assert "ENG-1 is not undone" in desk.run("report")
    assert (desk.git("git rev-parse main"), requests_of_models(desk)) == (before, asked)
    assert "undone" not in shop.item(key)

    shop.plans["ENG-2"] = work(f"grep '<<<<<<<' a.txt && {LINES} && sed -i 's/one/one!/' a.txt")
    desk.run("answer", "ENG-2", "Mend it")
    assert "a person decides" in desk.asks("ENG-2")
    assert "Stay English" in shop.requests["ENG-2"][0]
    shop.say("ENG-2", "yes")
    assert desk.undone(key)["reason"] == "Stay English"
    assert desk.files() == {"a.txt": "one! two"}


@pytest.mark.certifies(3853, 3856)
def test_a_failed_check_lands_nothing_and_a_repeat_tries_the_current_base(desk):
    key = desk.merged("echo a > a.txt")
    other = desk.merged("echo needs a.txt > b.txt")
    asked = requests_of_models(desk)
    said = desk.undo(key, "Too early", code=1)
    assert "Check failed: `sh check.sh`" in said and "| ls: " in said
    assert set(desk.files()) == {"a.txt", "b.txt"}
    desk.undo(other)
    assert "ENG-1 is undone, as ENG-3" in desk.undo(key)
    assert desk.files() == {} and requests_of_models(desk) == asked
    assert desk.undone(key)["reason"] == "Too early"
    assert desk.shop.reaches("ENG-3", "done")["questions"] == []


@pytest.mark.certifies(3857)
@pytest.mark.parametrize("again", ["approve", "undo"])
def test_the_owners_edits_are_kept(desk, again):
    key = desk.merged("echo a > a.txt")
    desk.git("echo mine >> a.txt; echo mine >> hello.txt")
    said = desk.undo(key, code=1)
    assert "Commit or stash a.txt" in said and "crewlet approve ENG-2" in said
    assert desk.git("cat a.txt").split() == ["a", "mine"] and desk.files() == {"a.txt": "a"}
    desk.git("git checkout a.txt")
    desk.run("approve", "ENG-2") if again == "approve" else desk.undo(key)
    desk.undone(key)
    assert desk.files() == {} and desk.git("cat hello.txt").split() == ["hello", "mine"]


@pytest.mark.certifies(3854, 3855)
def test_a_goal_is_undone_as_one_change(desk):
    shop = desk.shop
    goal = shop.file("ada")
    first = desk.merged(LINES, parent=goal)
    middle = shop.file("ada", parent=goal)
    desk.merged("echo other > other.txt")
    second = desk.merged("sed -i s/one/uno/ a.txt; echo b > b.txt", parent=middle)
    desk.merged_again(first, "sed -i s/uno/eins/ a.txt")
    shop.write("work.set", key=middle, state="done")
    shop.write("work.set", key=goal, state="done")
    before = desk.git("git rev-parse main")
    assert [one["items"] for one in desk.preview(goal)["merges"]] == [[first], [second], [first]]
    desk.undo(goal, "Wrong idea")
    assert desk.files() == {"other.txt": "other"}
    assert desk.git("git rev-list --count --no-merges main " + f"^{before}") == "1"
    assert {desk.undone(one)["reason"] for one in (goal, first, second)} == {"Wrong idea"}
    assert f"{first} (done, undone, dev)" in desk.run("work", "show", goal)

    desk.merged_again(second, "git checkout origin/main -- . ; git rm -qf a.txt; echo b2 > b.txt")
    assert desk.files() == {"other.txt": "other", "b.txt": "b2"}
    assert ["undone" in shop.item(one) for one in (goal, first, second)] == [False, True, False]


@pytest.mark.certifies(3858)
def test_an_undo_makes_other_parts_and_blocked_work_ask(desk):
    shop = desk.shop
    goal = shop.file("ada")
    part = desk.merged("echo a > a.txt", parent=goal)
    blocked = shop.file(None, *work("echo b > b.txt"), blocked_by=[part])
    shop.call("seat.pause", handle="dev")
    sibling = shop.file("dev", *work("echo c > c.txt"), parent=goal)
    other = shop.file("dev", *work("echo d > d.txt"))
    assert "will now ask you" in desk.undo(part, "Too slow")
    shop.write("work.set", key=blocked, assignee="dev")
    shop.call("seat.resume", handle="dev")
    assert "a blocker of ENG-3" in desk.asks(blocked) and "Too slow" in desk.asks(blocked)
    assert "a part of ENG-1" in desk.asks(sibling)
    shop.reaches(other, "done")
    assert set(desk.files()) == {"d.txt"}
    shop.say(blocked, "yes")
    shop.plans[sibling] = [claim(), "It still fits."]
    desk.run("automerge", goal)
    shop.wait(lambda: set(desk.files()) == {"b.txt", "c.txt", "d.txt"})


@pytest.mark.certifies(3860)
def test_work_in_progress_on_the_item_gets_the_undone_change_back(desk):
    key = desk.merged("echo a > a.txt")
    desk.reopen(key, run("echo b > b.txt"), PUSH, "Half done.")
    assert [one["why"] for one in desk.preview(key)["open_work"]] == ["is open"]
    desk.undo(key)
    assert "undone by" in desk.run("report")
    desk.shop.plans[key] = work("echo c > c.txt")
    desk.shop.write("work.comment", key=key, text="Go on")
    desk.shop.say(key, "yes")
    desk.shop.reaches(key, "done")
    assert set(desk.files()) == {"a.txt", "b.txt", "c.txt"}
    desk.undo(key)
    assert desk.files() == {}


REVERTS = {
    "the merge": "git revert --no-edit -m 1 $MERGE",
    "its commits": "git revert --no-edit $MERGE^2 $MERGE^2^",
    "with other edits": "git revert -n -m 1 $MERGE; echo x > x; git add x; git commit -qm Tidy",
    "after a conflict": """
        sed -i s/uno/uno!/ a.txt; git commit -qam More
        git revert -m 1 $MERGE || git checkout --ours a.txt
        sed -i s/uno/one/ a.txt; GIT_EDITOR=true git commit -qa""",
}


@pytest.mark.certifies(3859)
@pytest.mark.parametrize(
    "how", [pytest.param("the merge", marks=pytest.mark.quick), *[*REVERTS][1:]]
)
def test_a_plain_revert_on_the_base_is_an_undo(desk, how):
    shop = desk.shop
    shop.commit("dev", LINES)
    key = desk.merged("sed -i s/one/uno/ a.txt; git commit -qam Spanish; echo b > b.txt")
    merge = desk.git("git rev-parse main")
    kept = desk.merged("sed -i s/two/dos/ a.txt")
    blocked = shop.file("ada", blocked_by=[key])
    desk.git(f"MERGE={merge}; {REVERTS[how]}")
    undone = desk.undone(key)
    assert undone["by"] == "ada" and undone["reason"].startswith(("Revert", "Tidy"))
    assert "Undone ENG-1 Some work: undone by ada" in desk.run("report")
    assert "undone" not in shop.item(kept) and shop.item(blocked)["merge"]["state"] == "asks"
    if how == "the merge":
        desk.merged_again(key, "echo c > c.txt")
        assert desk.files() == {"a.txt": "uno dos", "b.txt": "b", "c.txt": "c"}


@pytest.mark.certifies(3859)
def test_an_agents_revert_is_an_undo_and_a_partial_one_is_none(desk):
    whole, part = desk.merged("echo a > a.txt"), desk.merged("echo b > b.txt; echo c > c.txt")
    desk.merged("rm b.txt")
    desk.merged("rm a.txt", title="Take a out")
    assert desk.undone(whole)["reason"].startswith("Merge ENG-4: Take a out")
    assert "undone" not in desk.shop.item(part)


@pytest.mark.certifies(3855)
def test_a_later_revert_in_the_same_file_leaves_an_old_undo_as_it_is(desk):
    shop = desk.shop
    shop.commit("dev", LINES)
    key = desk.merged("sed -i s/one/uno/ a.txt")
    desk.undo(key, "Prices are wrong")
    undone = desk.undone(key)
    for priority in ("high", "low") * 11:  # more changes than a read of the item returns
        shop.write("work.set", key=key, priority=priority)
    # The second undo shows that the search which found the first has ended.
    for command in ("sed -i s/two/dos/ a.txt", "echo b > b.txt"):
        later = desk.merged(command)
        desk.git("git revert --no-edit -m 1 main")
        desk.undone(later)
    assert desk.undone(key) == undone


@pytest.mark.certifies(3856)
def test_the_undo_of_an_undo_brings_the_work_back(desk):
    key = desk.merged("echo a > a.txt")
    desk.undo(key)
    desk.undo("ENG-2", "It was right")
    assert desk.files() == {"a.txt": "a"} and "undone" not in desk.shop.item(key)
    desk.undo(key)
    assert desk.files() == {} and desk.undone(key)


@pytest.mark.certifies(3862)
def test_after_a_rewrite_of_the_base_the_files_decide(desk):
    lost = desk.merged("echo a > a.txt")
    desk.git("git reset -q --hard main^")
    assert "main no longer had this work" in desk.undo(lost, "Reset")
    assert desk.undone(lost)["reason"] == "Reset" and desk.git("git rev-list --count main") == "1"
    squashed = desk.merged("echo b > b.txt")
    desk.git("git reset -q --soft main^; echo c > c.txt; git add .; git commit -qm Mine")
    desk.undo(squashed)
    assert desk.files() == {"c.txt": "c"}


@pytest.mark.certifies(3862)
@pytest.mark.parametrize(
    "how", ["merge -q --ff-only", "merge -q --squash", "merge -q --no-ff -m M"]
)
def test_work_that_the_owner_has_merged_by_hand_is_undone(capfd, monkeypatch, how):
    monkeypatch.setattr("crewlet.features.landing.checks.background.lander.FULL_ROUND_EVERY_S", 1.0)
    with at_desk(capfd, {"dev": DEV | {"merge": "ask"}}) as desk:
        steps = work("echo a > a.txt; git add .; git commit -qm First; echo b > b.txt")
        key = desk.shop.file("dev", *steps)
        desk.asks(key)
        desk.shop.after(key)
        mine = "echo c > c.txt; git add .; git commit -qm Mine"
        desk.git(f"git {how} crewlet/dev/eng-1; git commit -qm Squash || true; {mine}")
        desk.shop.reaches(key, "done")
        desk.undo(key)
        assert desk.files() == {"c.txt": "c"}


@pytest.mark.certifies(3862)
def test_another_seat_lands_the_revert_of_a_removed_one(capfd):
    with at_desk(capfd, {"dev": DEV, "temp": DEV | {"repo": "dev"}}) as desk:
        key = desk.merged("echo a > a.txt", seat="temp")
        other = desk.merged("echo b > b.txt")
        file = desk.shop.folder / "company.yaml"
        company = json.loads(file.read_text())
        company["roles"].pop()
        file.write_text(json.dumps(company))
        desk.run("apply", str(file), "--wait")
        assert desk.preview(key)["handle"] == "dev"
        desk.undo(key)
        assert desk.files() == {"b.txt": "b"}
        company["roles"][-1]["workspace"]["merge"] = "off"
        file.write_text(json.dumps(company))
        desk.run("apply", str(file), "--wait")
        assert "no seat merges into the repository" in desk.undo(other, code=3)


@pytest.mark.certifies(3852, 3856)
def test_a_person_can_stop_a_revert_until_it_lands(desk):
    shop = desk.shop
    key = desk.merged("echo a > a.txt")
    with shop.holding():
        act = {"handle": "dev", "key": key}
        first, second = (shop.call("workspace.undo", **act)[0] for _ in range(2))
        assert (first["item"], second["item"], second["changed"]) == ("ENG-2", "ENG-2", False)
        shop.write("work.set", key="ENG-2", state="dropped")
        shop.landing("ENG-2", "withdrawn")
    assert desk.files() == {"a.txt": "a"} and "undone" not in shop.item(key)
    assert "undone, as ENG-3" in desk.undo(key)


@pytest.mark.certifies(3863)
def test_what_cannot_be_undone_gets_a_clear_error(desk):
    shop = desk.shop
    key = desk.merged("echo a > a.txt")
    waiting = shop.file("dev", call("work_get", key=key), "Later.")
    assert "ENG-2 has no merged work; `crewlet refuse ENG-2`" in desk.undo(waiting, code=3)
    assert "there is no item 'ENG-9'" in desk.undo("ENG-9", code=3)
    assert "there is no item 'no key'" in desk.undo("no key", code=3)
    assert "the limit is 500" in desk.undo(key, "x" * 501, code=2)

    async def as_person(name, **more):
        command = feature.UndoCommand(handle="dev", key=key, **more)
        return [
            row async for row in feature.undo(shop.host, command, Caller(0, name, is_person=True))
        ]

    with pytest.raises(Refused, match="bob may not undo the work of dev; ask ada"):
        shop.on_node(as_person("bob"))
    with pytest.raises(Refused, match="look again"):
        shop.on_node(as_person("ada", shown="another"))
    assert desk.files() == {"a.txt": "a"} and "undo" not in desk.git("git branch")
