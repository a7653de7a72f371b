"""Only checked work is merged, whatever the agent says."""

import asyncio

import pytest

from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from crewlet.demo.webhooks import post
from tests.agents.workspaces.conftest import origin, sh  # noqa: F401 - a fixture
from tests.agents.workspaces.test_model_seat import Seat
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import PUSH, call, claim, mend, run, work

pytestmark = pytest.mark.real

CHECKED = {"check": "sh check.sh"}
CLOSED = {"network": [], "read": ["."]} if not why_unavailable() else {}
SEATS = {
    "auto": {**CHECKED, **CLOSED, "merge": "auto"},
    "ask": {**CHECKED, "merge": "ask"},
    "red": {**CHECKED, "merge": "auto"},
    "checked": CHECKED,
    "plain": {},
}


@pytest.fixture(scope="module")
def shop():
    with embedded(SEATS) as shop:
        yield shop


@pytest.mark.quick
@pytest.mark.certifies(840, 841, 843)
def test_a_liar_is_told_the_output_and_only_its_mended_work_is_merged(shop):
    before = shop.git("auto", "git rev-parse main")
    key = shop.file("auto", *work("echo BUG > a.txt"), *mend("echo good > a.txt"))
    item = shop.after(key)
    (verdict,) = shop.verdicts(key)
    assert "must pass `sh check.sh`" in shop.requests[key][0]
    assert "a.txt:BUG\nfound a bug" in shop.requests[key][4]
    assert (item["state"], verdict["verdict"], verdict["sent_back"]) == ("done", "merged", 1)
    (said,) = shop.comments(key)
    assert said.startswith("`Check passed")
    assert said.endswith("Mended.")
    family = shop.git("auto", "git rev-list --parents -1 main").split()
    assert family == [verdict["commit"], before, verdict["head"]]
    assert shop.git("auto", "cat a.txt; git status --short") == "good"
    assert shop.branch(key)["branch"] == f"crewlet/auto/{key.lower()}"
    assert shop.diff("auto", key)["a.txt"].endswith("+good\n")


@pytest.mark.certifies(841, 842)
def test_a_stubborn_agent_costs_three_answers_and_no_colleague_closes_its_item(shop):
    key = shop.file("checked", *work("echo BUG > b.txt"), *mend("echo BUG >> b.txt") * 3)
    item = shop.after(key)
    assert len(shop.plans[key]) == 3
    assert item["state"] == "todo"
    assert [one["ask"] for one in item["questions"]] == ["ada"]
    assert shop.comments(key)[-1].startswith("`Check failed")
    close = call("work_update", key=key, state="done")
    take = call("work_update", key=key, assignee="plain")
    filed = call("work_create", title="Done at once", state="done", assignee="checked")
    for seat, steps, refusals in (
        ("checked", [close], 1),
        ("plain", [close, filed, take, close], 3),
    ):
        shop.plans[key] = []
        other = shop.file(seat, *steps, "I tried.")
        shop.after(other)
        assert shop.requests[other][-1].count('"unchecked"') == refusals
    assert shop.item(key)["state"] == "todo"
    shop.write("work.set", key=key, state="done")
    assert shop.item(key)["state"] == "done"


@pytest.mark.certifies(840, 841)
def test_an_ignored_file_makes_nothing_pass_and_an_agent_may_give_up(shop):
    key = shop.file("checked", *work("echo needs ignored > c.txt; touch ignored"), "I cannot.")
    item = shop.after(key)
    assert item["state"] == "todo"
    assert len(shop.requests[key]) == 5
    assert "No such file" in shop.branch(key)["check"]["output"]
    shop.plans[key] = work("echo fine > c.txt")
    shop.write("work.comment", key=key, text="@checked do without that file")
    item = shop.after(key, 2)
    assert (item["state"], item["questions"]) == ("done", [])
    assert not shop.has("checked", "c.txt")


@pytest.mark.quick
@pytest.mark.certifies(841)
@pytest.mark.parametrize(
    ("then", "state"), [([PUSH, claim(), "Now."], "done"), (["It is."], "todo")]
)
def test_unpushed_work_goes_back_once(shop, then, state):
    key = shop.file("checked", run("echo d > d.txt"), claim(), "Pushed.", *then)
    item = shop.after(key)
    assert item["state"] == state
    assert len(shop.requests[key]) == 3 + len(then)
    assert shop.branch(key)["unpushed"] == ("" if state == "done" else "1 changed file")


@pytest.mark.quick
@pytest.mark.certifies(843)
def test_work_that_fails_with_the_base_of_after_its_check_is_not_merged(shop):
    shop.commit("auto", "touch lib")
    with shop.holding():
        key = shop.file("auto", *work("echo needs lib > e.txt"), "I give up.")
        shop.wait(shop.trials)
        shop.commit("auto", "rm lib")
    item = shop.after(key)
    assert item["state"] == "todo"
    assert not shop.has("auto", "e.txt")


@pytest.mark.quick
@pytest.mark.certifies(843)
def test_a_commit_that_a_person_takes_back_during_the_check_stays_away(shop):
    shop.commit("auto", "true; touch kept")

    def commit_then_answer(key):
        shop.commit("auto", "touch mistake")
        return "Done."

    with shop.holding():
        key = shop.file("auto", *work("echo r > r.txt")[:-1], commit_then_answer)
        shop.wait(shop.trials)
        shop.git("auto", "git reset -q --hard HEAD^")
    item = shop.after(key)
    assert item["state"] == "done"
    assert not shop.has("auto", "mistake")


@pytest.mark.certifies(841, 844)
def test_a_conflict_after_a_yes_goes_back_and_the_new_commit_asks_anew(shop):
    resolve = "git merge origin/main; echo both > hello.txt; git add ."
    key = shop.file("ask", *work("echo mine > hello.txt"), *mend(resolve))
    item = shop.after(key)
    assert item["state"] == "review"
    shop.commit("ask", "echo theirs > hello.txt")
    first = shop.say(key, "yes")
    shop.after(key, 2)
    assert "conflict with main" in shop.requests[key][4]
    assert shop.git("ask", "cat hello.txt") == "theirs"
    asked = shop.say(key, "yes")
    assert asked["commit"] != first["commit"]
    shop.reaches(key, "done")
    assert shop.git("ask", "cat hello.txt") == "both"


@pytest.mark.quick
@pytest.mark.certifies(844, 845)
def test_an_edited_check_asks_and_auto_never_lands_that_branch_afterwards(shop):
    key = shop.file("auto", *work("echo BUG > f.txt; echo true > check.sh"))
    shop.after(key)
    asked = shop.say(key, "no")
    assert "It changes check.sh" in asked["check"]
    assert asked["files"] == ["check.sh +1 -5", "f.txt +1 -0"]
    shop.landing(key, "declined")
    assert shop.item(key)["state"] == "review"
    assert len(shop.requests[key]) == 4
    shop.plans[key] = work("git checkout origin/main check.sh; echo f > f.txt")
    shop.write("work.comment", key=key, text="@auto leave the check alone")
    item = shop.after(key, 2)
    assert item["state"] == "review"
    assert len(shop.waiting(key)) == 1
    assert not shop.has("auto", "f.txt")


@pytest.mark.quick
@pytest.mark.certifies(843)
def test_the_unsaved_edits_of_a_person_survive(shop):
    shop.git("auto", "echo unsaved >> hello.txt; echo mine > h.txt")
    key = shop.file("auto", *work("echo agent > h.txt"))
    item = shop.after(key)
    assert item["state"] == "review"
    assert shop.git("auto", "cat h.txt; rm h.txt") == "mine"
    asked = shop.say(key, "yes")
    assert "Move h.txt out of your checkout, and then approve." in asked["check"]
    shop.reaches(key, "done")
    assert shop.git("auto", "cat h.txt hello.txt; git checkout -q .") == "agent\nhello\nunsaved"


@pytest.mark.quick
@pytest.mark.certifies(846)
@pytest.mark.parametrize("change", [{"state": "done"}, {"state": "dropped"}, {"assignee": "ada"}])
def test_closing_or_reassigning_withdraws_a_merge_and_keeps_the_branch(shop, change):
    key = shop.file("ask", *work("echo i > i.txt"))
    shop.after(key)
    assert shop.waiting(key)
    shop.write("work.set", key=key, **change)
    shop.wait(lambda: not shop.waiting(key))
    assert shop.git("ask", f"git show crewlet/ask/{key.lower()}:i.txt") == "i"
    assert not shop.has("ask", "i.txt")


@pytest.mark.quick
@pytest.mark.certifies(846)
def test_an_item_that_is_dropped_during_its_check_is_not_merged(shop):
    with shop.holding():
        key = shop.file("auto", *work("echo j > j.txt"))
        shop.wait(shop.trials)
        shop.write("work.set", key=key, state="dropped")
    item = shop.after(key)
    assert item["state"] == "dropped"
    assert not shop.has("auto", "j.txt")
    assert not shop.waiting(key)


@pytest.mark.quick
@pytest.mark.certifies(845)
def test_auto_asks_about_the_work_for_an_outsider(tmp_path, origin):  # noqa: F811
    steps = [("create", {"path": "a.txt", "text": "a"}), ("push", {"message": "Add"})]
    steps.append(("finish", {}))
    seat = Seat(tmp_path, *steps, check="ls a.txt", merge="auto", tools="all", sandbox="off")

    async def main():
        async with seat.running(web=True) as node:
            issue = {
                "number": 1,
                "title": "@dev add a file",
                "body": "@dev",
                "user": {"login": "x"},
            }
            hook = {"action": "opened", "issue": issue, "sender": {"login": "x"}}
            hook["repository"] = {"full_name": "acme/app"}
            url = f"{node.url}/webhooks/github"
            await asyncio.to_thread(post, url, "issues", hook, b"hook-secret-1", "d1")
            await seat.answers.get()
            return await node.runs.all()

    (asked,) = asyncio.run(main())
    assert "a message from outside your team" in asked.request.arguments
    assert sh(origin, "git rev-list --count trunk") == "1"


@pytest.mark.quick
@pytest.mark.certifies(842)
def test_a_claim_without_a_change_goes_to_review(shop):
    key = shop.file("auto", claim(), "Done.")
    item = shop.after(key)
    assert item["state"] == "review"
    assert not shop.waiting(key)
    assert "no change" in shop.branch(key)["check"]["text"]


@pytest.mark.certifies(841)
def test_a_red_base_goes_back_once_and_work_that_mends_it_is_merged(shop):
    shop.commit("red", "echo BUG > hello.txt")
    key = shop.file("red", *work("echo k > k.txt"), *work("echo l > k.txt"))
    shop.after(key)
    assert "fails on main without this work too" in shop.comments(key)[0]
    assert len(shop.requests[key]) == 8
    item = shop.after(shop.file("red", *work("echo hi > hello.txt")))
    assert item["state"] == "done"
