"""An agent that rearranges items neither extends a person's `automerge` nor lifts their blocker."""

import pytest

from crewlet.features.landing.checks.background import lander
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import PUSH, call, run, work
from tests.stories.test_wanted_work import AUTO, A

pytestmark = pytest.mark.real


@pytest.fixture
def shop(monkeypatch):
    monkeypatch.setattr(lander, "FULL_ROUND_EVERY_S", 1.0)
    seats = {"dev": AUTO, "asks": AUTO | {"merge": "ask"}, "lead": {"sandbox": "off"}}
    with embedded(seats) as shop:
        for seat in ("dev", "asks"):
            shop.call("seat.pause", handle=seat)
        yield shop


def update(key, **fields):
    return call("work_update", key=key, **fields)


def lead_does(shop, *steps):
    task = shop.task(*steps, "Done.")
    shop.call("send", handle="lead", text=task)
    shop.wait(lambda: len(shop.requests[task]) > len(steps))
    assert shop.requests[task][-1].count('"outcome":"applied"') == len(steps)


def outcome(shop, key):
    """Let the agents work. Return what the request says, or '' after the merge."""
    for seat in ("dev", "asks"):
        shop.call("seat.resume", handle=seat)
    found = shop.wait(lambda: shop.has("dev", "a.txt") or shop.waiting(key))
    return "" if found is True else found[0]["check"]


# -- automerge -------------------------------------------------------------------------


@pytest.mark.certifies(3011)
@pytest.mark.parametrize("is_set_first", [pytest.param(True, marks=pytest.mark.quick), False])
def test_automerge_covers_an_item_that_an_agent_has_moved_in_only_if_set_later(shop, is_set_first):
    goal = shop.file("ada")
    part = shop.file("ada", parent=goal)
    key = shop.file("asks", *work(A))
    if is_set_first:
        shop.call("workspace.automerge", key=goal)
    lead_does(shop, update(key, parent=part))
    if not is_set_first:
        shop.call("workspace.automerge", key=goal)
    assert bool(outcome(shop, key)) == is_set_first


@pytest.mark.certifies(3011)
def test_a_refusal_outlasts_an_agents_move_to_a_goal_with_automerge(shop):
    goal = shop.file("ada")
    key = shop.file("dev", *work(A))
    shop.call("workspace.refuse", key=key)
    shop.call("workspace.automerge", key=goal)
    lead_does(shop, update(key, parent=goal))
    assert "has said no" in outcome(shop, key)


@pytest.mark.certifies(3011)
@pytest.mark.parametrize("is_set_first", [True, False])
def test_automerge_covers_an_item_that_an_agent_has_moved_out_only_if_set_before(
    shop, is_set_first
):
    goal, other = shop.file("ada"), shop.file("ada")
    key = shop.file("asks", *work(A), parent=goal)
    if is_set_first:
        shop.call("workspace.automerge", key=goal)
    lead_does(shop, update(key, parent=other))
    if not is_set_first:
        shop.call("workspace.automerge", key=goal)
    assert bool(outcome(shop, key)) != is_set_first


@pytest.mark.certifies(3011)
def test_automerge_on_a_part_does_not_cover_the_work_of_its_goal(shop):
    claims = update("ENG-2", assignee="asks"), update("ENG-2", state="done")
    goal = shop.file("asks", run(A), PUSH, *claims, update("ENG-1", state="done"), "Done.")
    shop.call("workspace.automerge", key=shop.file("ada", parent=goal))
    assert outcome(shop, goal)


# -- blockers --------------------------------------------------------------------------


@pytest.mark.certifies(3005)
def test_a_goals_blocker_still_holds_after_an_agent_has_made_it_a_part(shop):
    blocker = shop.file("ada")
    goal = shop.file("ada", blocked_by=[blocker])
    lead_does(shop, update(blocker, parent=goal))
    key = shop.file("dev", *work(A), parent=goal)
    assert f"Its goal {goal} waits for {blocker}" in outcome(shop, key)


@pytest.mark.certifies(3005)
def test_a_goal_that_waits_for_its_own_part_holds_no_other(shop):
    goal, blocker = shop.file("ada"), shop.file("ada")
    lead_does(shop, update(blocker, parent=goal))
    shop.write("work.set", key=goal, blocked_by={"add": [blocker]})
    assert outcome(shop, shop.file("dev", *work(A), parent=goal)) == ""


@pytest.mark.certifies(3000, 3005)
def test_a_goals_own_part_holds_no_other_after_an_agent_has_regrouped_it(shop):
    goal = shop.file("ada")
    group, blocker = shop.file("ada", parent=goal), shop.file("ada", parent=goal)
    shop.write("work.set", key=goal, blocked_by={"add": [blocker]})
    lead_does(shop, update(blocker, parent=group))
    assert outcome(shop, shop.file("dev", *work(A), parent=goal)) == ""


@pytest.mark.certifies(3005)
@pytest.mark.parametrize("becomes", ["part", "goal"])
def test_an_agent_cannot_lift_a_blocker_by_making_it_a_part_or_the_goal(shop, becomes):
    blocker = shop.file("ada")
    key = shop.file("dev", *work(A), blocked_by=[blocker])
    if becomes == "part":
        lead_does(shop, update(blocker, parent=key), update(blocker, state="done"))
    else:
        lead_does(shop, update(key, blocked_by={"remove": [blocker]}), update(key, parent=blocker))
    assert f"{blocker}, which lead has" in outcome(shop, key)
