"""`workspace.reviewer` on a real node."""

import contextlib

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.reviewing import Pair, approves, sends_back
from tests.features.landing.checks.shop import PUSH, claim, run, running, work

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]

WORKSPACE = {"repo": "dev", "check": "sh check.sh", "merge": "auto", "reviewer": "critic"}
SEATS = {"dev": WORKSPACE | {"check_retries": 1}, "critic": WORKSPACE}


@pytest.fixture(scope="module")
def shop():
    with running(SEATS) as shop:
        yield shop


def file(shop, author, critic, **fields):
    key = shop.file("ada", **fields)
    shop.plans[key] = pair = Pair(key, author, critic)
    shop.write("work.set", key=key, assignee="dev")
    return key, pair


@contextlib.contextmanager
def paused_reviewer(shop):
    shop.call("seat.pause", handle="critic")
    try:
        yield
    finally:
        shop.call("seat.resume", handle="critic")


def question(shop, key):
    (asked,) = shop.wait(lambda: shop.item(key)["questions"])
    return next(one for one in shop.item(key)["comments"] if one["number"] == asked["comment"])


def wait_until_idle(shop):
    shop.wait(lambda: not any(one["waiting"] or one["in_flight"] for one in shop.call("seats")))


@pytest.mark.certifies(1160, 1162)
def test_the_reviewer_reads_the_commit_and_its_yes_wakes_no_agent(shop):
    tries = [run("tr a-z A-Z < a.txt; echo x > own.txt"), PUSH]
    key, pair = file(shop, work("echo ninety > a.txt"), [*tries, *approves()], body="Set a price")
    shop.reaches(key, "done")
    wait_until_idle(shop)
    assert shop.has("dev", "a.txt")
    for fact in ("Set a price", "All tests pass.", "+ninety"):
        assert fact in pair.of_critic[0]
    assert "NINETY" in pair.of_critic[1]
    assert shop.git("dev", "git log --all --format=%h -- own.txt") == ""
    assert len(pair.of_author) == 4
    assert len(pair.of_critic) == 4
    shop.wait(lambda: {one["seat"] for one in shop.item(key)["turns"]} == {"dev", "critic"})


def test_the_verdict_is_the_reviewers_only_comment(shop):
    key, _ = file(shop, work("echo once > once.txt"), approves("It is right."))
    shop.reaches(key, "done")
    wait_until_idle(shop)
    said = [one["text"] for one in shop.item(key)["comments"] if one["by"] == "critic"]
    assert said == ["It is right."]


def test_the_reviewers_reply_is_posted_if_a_person_has_written_to_it(shop):
    with paused_reviewer(shop):
        key, _ = file(shop, work("echo asked > asked.txt"), [approves()[0], "It is fast."])
        shop.after(key)
        shop.write("work.comment", key=key, text="@critic is it fast?")
        shop.after(key, turns=2)
    shop.wait(lambda: any("It is fast." in text for text in shop.comments(key)))


@pytest.mark.certifies(1161)
def test_after_the_last_round_a_person_gets_both_sides(shop):
    author = [*work("echo 1 > c.txt"), run("echo 2 > c.txt"), PUSH, claim(), "The item asks for 2."]
    key, _ = file(shop, author, [*sends_back("Not 1."), *sends_back("Not 2 either.")])
    (request,) = shop.wait(lambda: shop.waiting(key))
    assert "Not 2 either." in request["check"]
    assert shop.branch(key)["answer"] == "The item asks for 2."
    assert not shop.has("dev", "c.txt")
    shop.say(key, "yes")
    shop.reaches(key, "done")


@pytest.mark.certifies(1162)
def test_the_report_names_a_held_reviewer_and_a_person_can_merge_without_it(shop):
    with paused_reviewer(shop):
        key, pair = file(shop, work("echo d > d.txt"), [])
        shop.after(key)
        assert b"waits for a review by critic" in shop.command("report").stdout
        assert shop.command("approve", key).returncode == 0
        assert not shop.reaches(key, "done")["questions"]
    wait_until_idle(shop)
    assert pair.of_critic == []


@pytest.mark.certifies(1161)
def test_a_moved_base_and_a_restart_need_no_second_review(shop):
    with paused_reviewer(shop):
        key, pair = file(shop, work("echo e > e.txt"), approves())
        shop.after(key)
        shop.commit("dev", "echo moved > moved.txt")
        shop.restart()
    shop.reaches(key, "done")
    wait_until_idle(shop)
    assert len(pair.of_critic) == 2


def test_an_item_is_not_stuck_while_its_reviewer_works(shop):
    working = {}

    def read_report(key, request):
        working.update({row["key"]: row["text"] for row in shop.call("report")[0]["working"]})
        return run("true")

    key, _ = file(shop, work("echo h > h.txt"), [read_report, *approves()])
    shop.reaches(key, "done")
    assert working.get(key) == "critic is working on it"


@pytest.mark.certifies(1162)
def test_praise_without_a_verdict_ends_with_a_person():
    with running(SEATS, stalled_after_s=5) as shop:
        key, pair = file(shop, work("echo g > g.txt"), ["Looks good to me!", "Yes, really."])
        (request,) = shop.wait(lambda: shop.waiting(key))
        assert "critic has given no verdict" in request["check"]
        assert not shop.has("dev", "g.txt")
        assert len(pair.of_author) == 4
