"""A person's decision on a merge, on a real node: it needs no turn, and it stays possible."""

import threading
from dataclasses import replace

import pytest

from tests.features.landing.checks.shop import PUSH, run, running, work

pytestmark = pytest.mark.real

ASK = {"check": "sh check.sh", "merge": "ask", "sandbox": "off"}


@pytest.fixture
def shop():
    with running({"dev": ASK}) as shop:
        yield shop


def offered(shop, *later):
    key = shop.file("dev", *work("echo a > a.txt"), *later)
    shop.after(key)
    return key


@pytest.mark.certifies(950)
def test_a_yes_merges_while_the_seat_is_in_another_turn(shop):
    key = offered(shop)
    merged = threading.Event()
    other = shop.file("dev", lambda _: merged.wait(120) and "At last.")
    shop.wait(lambda: shop.requests[other])
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert not shop.events(other, "agent_turn_completed")
    merged.set()


@pytest.mark.certifies(950)
def test_a_yes_merges_while_the_budget_is_spent():
    with running({"dev": ASK}, budget={"day": "1 USD"}) as shop:
        key = offered(shop)
        shop.file("dev", replace(run("true"), usage=(1000, 70_000)))
        shop.wait(lambda: "budget" in shop.why("dev"))
        shop.say(key, "yes")
        shop.reaches(key, "done")


@pytest.mark.certifies(951)
def test_work_without_an_item_can_be_merged_after_its_request_has_expired():
    with running({"dev": ASK}, approvals={"expire_s": 2}) as shop:
        sent = shop.command("send", "dev", shop.task(run("touch a"), PUSH, "Added."), "--wait")
        request = sent.stderr.decode().split()[-1]
        shop.wait(lambda: not shop.call("todo"))
        shop.text("approve", request)
        shop.wait(lambda: shop.has("dev", "a"))


def test_a_yes_to_a_request_whose_work_was_sent_back_says_that_none_waits(shop):
    key = offered(shop)
    (request,) = shop.waiting(key)
    shop.call("seat.pause", handle="dev")
    shop.text("refuse", request["id"], "Make it shorter")
    shop.reaches(key, "doing")
    said = shop.command("approve", request["id"])
    assert said.returncode == 3
    assert f"no request '{request['id']}' waits" in said.stderr.decode()
    assert not shop.has("dev", "a.txt")


@pytest.mark.certifies(848)
@pytest.mark.parametrize("how", ["--no-ff --no-commit", "--squash"])
def test_a_yes_to_work_that_was_merged_by_hand_only_closes_its_item(shop, how):
    key = offered(shop)
    shop.commit("dev", f"git merge -q {how} crewlet/dev/eng-1")
    main = shop.git("dev", "git rev-parse main")
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert shop.git("dev", "git rev-parse main") == main


@pytest.mark.certifies(950)
def test_a_yes_outlasts_an_unreachable_repository(shop):
    key = offered(shop)
    away = (shop.folder / "dev").rename(shop.folder / "away")
    shop.say(key, "yes")
    shop.wait(lambda: "is tried again" in shop.why("dev").get("landing", ""))
    away.rename(shop.folder / "dev")
    shop.reaches(key, "done")
