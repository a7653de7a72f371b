"""`auto` merges only work that is still wanted, and keeps what people have done meanwhile."""

import json

import pytest

from crewlet.features.landing.checks.background import lander
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import call, run, work
from tests.features.landing.forge.team import working
from tests.stories.test_pull_requests import forge  # noqa: F401 - a fixture

pytestmark = pytest.mark.real

AUTO = {"repo": "dev", "check": "sh check.sh", "merge": "auto", "sandbox": "off"}
A = "echo a > a.txt"
SQUASH = "git fetch -q; git reset --soft origin/main"


@pytest.fixture
def shop(monkeypatch):
    monkeypatch.setattr(lander, "FULL_ROUND_EVERY_S", 1.0)
    with embedded({"dev": AUTO, "asks": AUTO | {"merge": "ask"}}) as shop:
        yield shop


def meanwhile(act, *args, **named):
    """A step of the model during which a person acts."""

    def step(_):
        act(*args, **named)
        return run("true")

    return step


def why_asked(shop, key):
    shop.wait(lambda: shop.waiting(key) or shop.item(key)["state"] == "done")
    assert shop.item(key)["state"] == "review"
    return shop.waiting(key)[0]["check"]


def reopen(shop, key, *steps, **more):
    """A person's move is words, so `auto` then asks in any case unless `more` sets automerge."""
    turns = len(shop.events(key, "agent_turn_completed"))
    shop.plans[key] = list(steps)
    shop.write("work.set", key=key, state="doing", **more)
    return shop.after(key, turns + 1)


# -- what the base has gained ------------------------------------------------------------


@pytest.mark.quick
@pytest.mark.certifies(1340)
def test_a_squash_that_undoes_a_persons_commit_asks_and_names_it(shop):
    terms = meanwhile(shop.commit, "dev", "echo terms > TERMS.md")
    key = shop.file("dev", terms, *work(f"{A}; {SQUASH}"))
    why = why_asked(shop, key)
    commit = shop.git("dev", "git rev-parse main")[:7]
    assert f'undoes {commit} "By a person" in TERMS.md' in why

    shop.say(key, "yes")
    shop.reaches(key, "done")


@pytest.mark.certifies(1340)
@pytest.mark.parametrize(("side", "state"), [("ours", "review"), ("theirs", "done")])
def test_only_a_resolution_that_keeps_the_other_lines_lands(shop, side, state):
    shop.commit("dev", "seq 9 > shop.py")
    stricter = meanwhile(shop.commit, "dev", "sed -i '1s/$/ # top/; s/9/staff/' shop.py")
    own = "sed -i s/1/one/ shop.py"
    resolve = f"git fetch -q; git merge origin/main; git checkout --{side} shop.py; {own}"
    key = shop.file("dev", stricter, *work(own), *work(f"{resolve}; git commit -qam Merge"))
    assert shop.after(key)["state"] == state
    assert "staff" in shop.git("dev", "git show main:shop.py")


@pytest.mark.certifies(1340)
def test_a_reopened_item_may_take_back_its_own_merge(shop):
    shop.after(key := shop.file("dev", *work(A)))
    assert reopen(shop, key, *work("rm a.txt"), automerge=True)["state"] == "done"
    assert not shop.has("dev", "a.txt")


@pytest.mark.certifies(1340)
def test_a_pull_request_that_undoes_a_commit_asks(forge):  # noqa: F811
    with working(forge) as team:
        key, _ = team.hand_over(run(f"{A}; git add .; git commit -qm Own"), "Begun.")
        team.after(key)
        team.merge_other("echo terms > TERMS.md")
        reopen(team, key, *work("git reset --soft origin/main"), automerge=True)
        assert "in TERMS.md" in why_asked(team, key)


# -- a dropped goal ----------------------------------------------------------------------


@pytest.mark.quick
@pytest.mark.certifies(1341)
def test_a_part_of_a_dropped_goal_starts_only_after_a_yes(shop):
    shop.call("seat.pause", handle="dev")
    goal = shop.file("ada")
    step = shop.file("ada", parent=goal)
    key = shop.file("dev", *work(A), parent=step, body="Raise the price of tea")
    said = shop.write("work.set", key=goal, state="dropped")
    shop.call("seat.resume", handle="dev")
    shop.wait(lambda: shop.item(key)["questions"] or shop.requests[key])
    assert not shop.requests[key]
    assert shop.item(key)["state"] == "todo"
    assert f"{step}, {key}" in json.dumps(said)

    shop.write("work.comment", key=key, text="yes", answers=1)
    shop.after(key)
    assert shop.despite_words(key)["state"] == "done"
    assert "Raise the price of tea" in shop.requests[key][0]


@pytest.mark.certifies(1341)
def test_a_part_is_not_merged_after_a_no_whatever_the_model_does(shop):
    goal = shop.file("ada")
    blocker = shop.file("ada")
    key = shop.file("dev", *work(A), parent=goal, blocked_by=[blocker])
    shop.write("work.set", key=goal, state="dropped")
    shop.write("work.set", key=blocker, state="done")
    shop.wait(lambda: shop.item(key)["questions"] or shop.requests[key])
    shop.write("work.comment", key=key, text="no", answers=1)
    assert f"{goal}, which was dropped" in why_asked(shop, key)


@pytest.mark.certifies(1341)
def test_a_goal_that_is_dropped_during_the_check_asks(shop):
    goal = shop.file("ada")
    with shop.holding():
        key = shop.file("dev", *work(A), parent=goal)
        shop.wait(shop.trials)
        shop.write("work.set", key=goal, state="dropped")
    assert f"{goal}, which was dropped" in why_asked(shop, key)


@pytest.mark.certifies(1341)
def test_a_goal_that_is_dropped_during_ci_asks(forge):  # noqa: F811
    with working(forge) as team:
        key, _ = team.hand_over(*work(A))
        head = team.ci(key, "pending")
        goal = team.file("ada")
        team.write("work.set", key=key, parent=goal)
        team.write("work.set", key=goal, state="dropped")
        forge.status(head, "success")
        assert f"{goal}, which was dropped" in why_asked(team, key)


# -- strangers, and deleted branches -----------------------------------------------------


@pytest.mark.certifies(1342)
@pytest.mark.parametrize(("author", "asks"), [("triage", True), ("ada", False)])
def test_an_item_that_is_filed_for_a_strangers_issue_asks(forge, author, asks):  # noqa: F811
    with working(forge, work_tools="all") as team:
        key, _ = team.hand_over(call("work_create", title="More", assignee="me"), author=author)
        team.after(key)
        reopen(team, "ENG-2", *work(A), automerge=True)
        team.ci("ENG-2")
        team.wait(lambda: team.waiting("ENG-2") or team.on_main("a.txt"))
        assert bool(team.waiting("ENG-2")) is asks


@pytest.mark.certifies(1342)
def test_the_strangers_mark_passes_on_in_a_turn_that_you_woke(forge):  # noqa: F811
    more = call("work_create", title="More", assignee="me")
    with working(forge, work_tools="all") as team:
        team.after(team.hand_over(more, author="triage")[0])
        reopen(team, "ENG-2", more, automerge=True)
        reopen(team, "ENG-3", *work(A), automerge=True)
        team.ci("ENG-3")
        team.wait(lambda: team.waiting("ENG-3") or team.on_main("a.txt"))
        assert team.waiting("ENG-3")


@pytest.mark.certifies(1342)
def test_work_whose_branch_was_deleted_on_a_red_base_asks(shop):
    shop.commit("dev", "echo BUG > hello.txt")
    shop.after(key := shop.file("dev", *work(A)))
    shop.commit("dev", f"git branch -D {shop.branch(key)['branch']}; echo hi > hello.txt")
    assert "was deleted" in why_asked(shop, key)

    shop.say(key, "yes")
    shop.reaches(key, "done")


@pytest.mark.certifies(1342)
def test_work_whose_branch_is_deleted_during_its_check_asks(shop):
    with shop.holding():
        key = shop.file("dev", *work(A))
        shop.wait(shop.trials)
        shop.git("dev", f"git branch -D {shop.branch(key)['branch']}")
    assert "was deleted" in why_asked(shop, key)


# -- passed work goes on -----------------------------------------------------------------


@pytest.mark.certifies(1343)
def test_another_spelling_of_the_repository_changes_nothing(shop):
    keys = [shop.file("asks", *work(f"echo a > {name}.txt")) for name in "abc"]
    asked = [shop.wait(lambda key=key: shop.waiting(key))[0]["id"] for key in keys]
    file = shop.folder / "company.yaml"
    file.write_text(file.read_text().replace('"repo": "dev"', '"repo": "./dev/"'))
    shop.text("apply", str(file))
    shop.after(shop.file("dev", *work("echo d > d.txt")))
    assert [one["id"] for key in keys for one in shop.waiting(key)] == asked

    shop.text("approve", asked[0])
    shop.say(keys[1], "no")
    shop.landing(keys[1], "declined")
    shop.text("approve", keys[1])
    reopen(shop, keys[2], *work("echo more > c.txt"))
    shop.say(keys[2], "yes")
    for key in keys:
        shop.reaches(key, "done")
        assert len(shop.call("workspace.branches", key=key)) == 1


@pytest.mark.certifies(1344)
def test_a_base_that_turns_red_without_a_commit_is_not_blamed_on_the_work(shop):
    outage = shop.folder / "outage"
    shop.commit("dev", f"echo '[ ! -e {outage} ]' >> check.sh")
    shop.after(shop.file("dev", *work(A)))
    outage.touch()
    shop.after(key := shop.file("dev", *work("echo b > b.txt")))
    assert shop.branch(key)["check"]["reason"] == "base"

    outage.unlink()
    shop.file("dev", *work("echo c > c.txt"))
    shop.reaches(key, "done")


@pytest.mark.certifies(1344)
def test_an_agent_that_is_to_mend_the_base_gets_the_output(shop):
    shop.commit("dev", "echo BUG > hello.txt")
    key = shop.file("dev", *work("echo still BUG > hello.txt"), *work("echo hi > hello.txt"))
    assert shop.after(key)["state"] == "done"
    assert "found a bug" in shop.requests[key][4]
    assert "The check fails on main without this work too" in shop.requests[key][4]


@pytest.mark.certifies(1345)
@pytest.mark.parametrize("how", ["no-ff", "ff-only", "squash"])
def test_the_node_notices_a_merge_by_hand(shop, how):
    shop.after(key := shop.file("asks", *work(A)))
    branch = shop.branch(key)["branch"]
    shop.commit("dev", f"git merge -q --{how} {branch}; git branch -D {branch}; touch other")
    shop.wait(lambda: shop.item(key)["state"] == "done", 40)
    shop.wait(lambda: not shop.waiting(key))
    assert len(shop.requests[key]) == 4


@pytest.mark.certifies(1345)
@pytest.mark.parametrize(
    ("script", "is_told"),
    [
        ("git revert --no-edit -m 1 main", True),
        ("git reset --hard main~", True),
        ("echo more >> a.txt; git commit -qam More", False),
    ],
    ids=["revert", "reset", "edit"],
)
def test_an_agent_is_told_that_the_base_has_lost_its_work(shop, script, is_told):
    shop.after(key := shop.file("dev", *work(A)))
    shop.git("dev", script)
    reopen(shop, key, "I see.")
    # The second text is told once the node has noticed the revert.
    texts = ("main no longer has your work in a.txt", "taken out again")
    assert any(one in shop.requests[key][-1] for one in texts) is is_told
