"""One goal goes in, and merged work comes out."""

import pytest

from crewlet.features.landing.checks.machine.sentences import DISCUSSED
from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks import goal
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import call, claim, running, work

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]


@pytest.mark.certifies(1070, 1071, 1072, 1073)
def test_a_goal_of_four_parts_needs_the_person_only_for_the_part_with_a_question():
    with running(goal.SEATS) as shop:
        goal.start(shop)
        shop.wait(lambda: shop.has("dev", "sum.txt") and shop.has("dev", "help.txt"))
        (need,) = shop.call("report")[0]["needs_you"]
        assert need["command"] == "crewlet answer ENG-4 TEXT"
        unwrapped = b" ".join(shop.command("report").stdout.split())
        assert b"Exact minutes | Up to a quarter hour" in unwrapped
        assert b"a question waits on ENG-4" in shop.command("run", "ls").stderr

        assert shop.command("answer", "ENG-4", "Round up to six minutes").returncode == 0
        assert DISCUSSED in shop.say("ENG-4", "yes")["check"]
        shop.reaches("ENG-1", "done")

        assert len(shop.call("history.turns", seat="lead")[0]["rows"]) <= 5
        assert "Entries are rounded to six minutes." in shop.requests["ENG-1"][-1]
        for key in goal.PARTS:
            assert goal.WISH in shop.requests[key][0]
            assert "The state done then merges it" in shop.requests[key][0]
        report = shop.call("report")[0]
        assert report["needs_you"] == []
        outcomes = {row["key"]: row["text"] for row in report["done"]}
        assert outcomes["ENG-1"] == "4 parts merged"
        assert outcomes["ENG-5"].endswith("failed its check or had a conflict once, filed by lead")
        merges = shop.git("dev", "git rev-list --first-parent --merges --reverse main").split()
        assert [one["commit"] for one in report["merges"]] == merges
        assert shop.command("work", "show", "ENG-1").stdout.count(b"(done, merged, dev)") == 4


@pytest.fixture(scope="module")
def shop():
    with embedded({"dev": goal.SEATS["dev"]}) as shop:
        yield shop


def state_after(shop, key, *steps):
    """Give the goal to the seat with the check, which changes no file."""
    shop.plans[key] = [*steps, "It is finished."]
    shop.write("work.set", key=key, assignee="dev")
    return shop.wait(lambda: (state := shop.item(key)["state"]) != "todo" and state)


@pytest.mark.certifies(1078)
def test_a_seat_with_a_check_closes_its_goal_after_the_merge_of_its_part(shop):
    key = shop.file("ada")
    shop.reaches(shop.file("dev", *work("echo a > a.txt"), parent=key), "done")
    assert state_after(shop, key, claim()) == "done"
    outcomes = {row["key"]: row["text"] for row in shop.call("report")[0]["done"]}
    assert outcomes[key] == "1 part merged"


@pytest.mark.certifies(1078)
@pytest.mark.parametrize(
    ("parts", "claimed", "state"),
    [
        (["done", "dropped"], "done", "done"),
        (["done"], "review", "review"),
        (["done", "todo"], "done", "review"),
        (["dropped"], "done", "review"),
    ],
)
def test_only_finished_parts_stand_for_a_change(shop, parts, claimed, state):
    key = shop.file("ada")
    for part in parts:
        shop.file("ada", parent=key, state=part)
    assert state_after(shop, key, claim(claimed)) == state


@pytest.mark.certifies(1078)
def test_a_part_that_the_seat_closed_past_its_check_finishes_no_goal(shop):
    key = shop.file("ada")
    part = shop.file("ada", parent=key)
    assert state_after(shop, key, call("work_update", key=part, state="done"), claim()) == "review"
    assert shop.item(part)["state"] == "done"
