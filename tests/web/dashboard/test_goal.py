"""A person follows a goal in the browser, and judges work on a phone."""

import pytest

from crewlet.features.landing.checks.machine.sentences import DISCUSSED
from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks import goal
from tests.features.landing.checks.reviewing import Pair, approves, sends_back
from tests.features.landing.checks.shop import PUSH, call, claim, run, running, work

pytestmark = [pytest.mark.long, pytest.mark.real, needs_bwrap]

PHONE = {"width": 390, "height": 800}
CAUTION = "Caution: Acme and acme are billed apart."


def test_a_question_takes_own_words_and_the_goal_shows_its_parts(open_tab, axe):
    with running(goal.SEATS) as shop:
        goal.start(shop)
        shop.wait(lambda: shop.has("dev", "help.txt"))
        shop.write("work.new", title="Print invoices", state="dropped")
        tab = open_tab(shop)
        main = tab.go("/")
        main.get_by_text("Exact minutes | Up to a quarter hour").wait_for()
        main.get_by_role("heading", name="Dropped").wait_for()
        tab.shot("goal-inbox")
        main.get_by_role("button", name="Answer ENG-4").click()
        dialog = tab.page.get_by_role("dialog")
        dialog.get_by_label("Your answer").fill("Round up to six minutes")
        tab.shot("goal-answer")
        dialog.get_by_role("button", name="Answer").click()
        main.get_by_text(DISCUSSED).wait_for(timeout=120_000)  # an answer is a person's words
        main.get_by_role("button", name="Merge", exact=True).click()
        shop.reaches("ENG-1", "done")
        assert shop.item("ENG-4")["questions"] == []

        main = tab.go("/work/ENG-1")
        main.get_by_text("with its parts").wait_for()
        main.locator(".linked .status", has_text="merged").nth(3).wait_for()
        tab.shot("goal-done")
        assert tab.violations(axe) == []


def test_the_title_and_the_agents_words_stand_beside_merge_on_a_phone(open_tab, axe):
    with running(goal.SEATS) as shop:
        asking = call("a2a_ask", handle="lead", brief="May I begin tracker:ENG-1?")
        steps = [asking, "You may.", run("seq 200 > a.txt"), PUSH, claim("review"), CAUTION]
        key = shop.file("dev", *steps, title="Bill the clients", body="A long wish.\n\n" * 60)
        shop.wait(lambda: shop.waiting(key))
        tab = open_tab(shop)
        for name, route, part in (
            ("inbox", "/", ".request"),
            ("item", "/work/ENG-1", ".item-work"),
        ):
            tab.page.set_viewport_size(PHONE)
            block = tab.go(route).locator(part)
            merge = block.get_by_role("button", name="Merge", exact=True)
            for text in (CAUTION, "Bill the clients"):
                top = block.get_by_text(text).bounding_box()["y"]
                assert abs(top - merge.bounding_box()["y"]) < PHONE["height"] / 2
            assert tab.violations(axe) == []
            tab.shot(f"words-{name}")
        tab.page.get_by_text("I have asked Lead.").wait_for()

        shop.say(key, "no")
        row = tab.go("/").locator(f"[data-id='{key}']")
        row.get_by_text(CAUTION).wait_for()
        tab.shot("words-declined")

        shop.command("refuse", key, "Treat both spellings as one client. " * 5)
        tab.go(f"/work/{key}")
        reason = tab.page.locator(".bubble blockquote", has_text="both spellings")
        assert reason.evaluate("one => one.scrollWidth <= one.clientWidth")


@pytest.mark.parametrize("verdict", [approves, sends_back])
def test_the_reviewers_verdict_stands_beside_merge_on_a_phone(open_tab, axe, verdict):
    workspace = {"repo": "dev", "check": "sh check.sh", "merge": "ask", "reviewer": "critic"}
    reason = "The rate is the same for all clients."
    with running({"dev": workspace | {"check_retries": 0}, "critic": workspace}) as shop:
        key = shop.file("ada", title="Bill the clients", body="A long wish.\n\n" * 60)
        shop.plans[key] = Pair(key, work("seq 200 > a.txt"), verdict(f"{reason} " * 20))
        shop.write("work.set", key=key, assignee="dev")
        shop.wait(lambda: shop.waiting(key))
        tab = open_tab(shop)
        for name, route, part in (
            ("inbox", "/", ".request"),
            ("item", f"/work/{key}", ".item-work"),
        ):
            block = tab.go(route).locator(part)
            block.get_by_text("All tests pass.").wait_for()
            tab.shot(f"reviewer-{verdict.__name__}-{name}")
            tab.page.set_viewport_size(PHONE)
            merge = block.get_by_role("button", name="Merge", exact=True).bounding_box()
            said = block.get_by_text(reason).bounding_box()
            assert abs(said["y"] - merge["y"]) < PHONE["height"] / 2
            assert tab.violations(axe) == []


def test_an_item_shows_the_work_that_a_colleague_was_asked_for(open_tab, axe):
    with running(goal.SEATS) as shop:
        draft = shop.task(run("echo drafted > a.txt"), PUSH, "Pushed.")
        key = shop.file("lead", call("a2a_ask", handle="dev", brief=draft), "Asked.")
        shop.wait(lambda: shop.call("workspace.branches", key=key, asked=True), 20)
        tab = open_tab(shop)
        block = tab.go(f"/work/{key}").locator(".item-work", has_text="Asked of colleagues")
        block.locator("ins", has_text="drafted").wait_for()
        assert not block.get_by_role("button", name="Merge", exact=True).count()
        assert tab.violations(axe) == []


def test_a_goal_without_prices_shows_the_tokens_of_its_parts(open_tab):
    with running({"dev": goal.SEATS["dev"]}, price=None) as shop:
        key = shop.file("ada")
        part = shop.file("dev", *work("echo a > a.txt"), parent=key)
        tokens = shop.wait(lambda: shop.item(part)["cost"]["tokens"])
        shop.write("work.set", key=key, state="done")
        tab = open_tab(shop)
        tab.go(f"/work/{key}").get_by_text(f"{tokens:,} tokens with its parts").wait_for()
        assert "warn" not in tab.go("/").get_by_text("1 part merged").get_attribute("class")
