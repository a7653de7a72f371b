"""A chat shows what its agent waits for, and the answer that follows."""

import itertools

import pytest

from tests.defaults.acme import AcmeProcess
from tests.defaults.chats import asked_by
from tests.defaults.conftest import folder, vendor  # noqa: F401
from tests.doubles import Answer
from tests.features.landing.checks import shop


@pytest.mark.long
@pytest.mark.real
@pytest.mark.certifies(1705)
def test_a_chat_ends_with_the_answer_and_keeps_its_title(open_tab):
    with shop.running({seat: {"repo": "none"} for seat in ("lead", "dev", "ops")}) as running:
        asks = [("a2a_ask", {"handle": to, "brief": running.task("42")}) for to in ("dev", "ops")]
        task = running.task(Answer(calls=asks), "Noted.", "The price is 42.")
        tab = open_tab(running)
        main = tab.go("/chat?seat=lead")
        main.get_by_label("Message").fill(task)
        tab.page.keyboard.press("Enter")
        main.get_by_text("The price is 42.").wait_for(timeout=60_000)
        tab.page.reload()
        main.locator(".chat-list").get_by_text(task).wait_for()
        main.get_by_text("I have asked Dev and Ops.").wait_for()
        main.locator(".bubble").last.get_by_text("The price is 42.").wait_for()
        tab.shot("chat-questions")
        tab.page.goto("about:blank")  # before its node stops


@pytest.mark.long
@pytest.mark.real
@pytest.mark.certifies(1980, 1981, 1982)
def test_the_box_answers_a_question_and_approves_nothing(open_tab, folder, vendor):  # noqa: F811
    def enter(text):
        main.get_by_label("Message").fill(text)
        tab.page.keyboard.press("Enter")

    with AcmeProcess(folder, vendor) as acme:
        tab = open_tab(acme)
        for seat, is_reopened in itertools.product(("lead", "dev"), (False, True)):
            main = tab.go(f"/chat?seat=lead&name={seat}-{is_reopened}")
            main.get_by_text("Chat with Lead").wait_for()
            enter(asked_by(acme, seat))
            main.locator(".request").get_by_text("Which colour?").wait_for(timeout=60_000)
            if is_reopened:
                tab.page.reload()
            main.get_by_placeholder(f"Answer {seat.title()}").wait_for()
            tab.shot(f"chat-asked-by-{seat}")
            enter("cyan")
            main.locator(".bubble").last.get_by_text("It is cyan.").wait_for(timeout=60_000)
            tab.page.reload()
            main.locator(".bubble").last.get_by_text("It is cyan.").wait_for()
            for text in ("Which colour?", "cyan"):
                main.locator(".bubble").get_by_text(text, exact=True).wait_for()
            tab.shot(f"chat-answered-{seat}")
            assert acme.call("todo") == []
        main = tab.go("/chat?seat=dev")
        main.get_by_text("Chat with Dev").wait_for()
        enter(acme.task(*shop.unclaimed("touch new"), "Please press the button."))
        main.get_by_role("button", name="Merge").wait_for(timeout=60_000)
        enter("approve")
        main.locator(".bubble").get_by_text("Please press the button.").wait_for(timeout=60_000)
        assert [row["kind"] for row in acme.call("todo")] == ["approval"]
        tab.page.goto("about:blank")
