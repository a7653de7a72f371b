"""A chat shows the answer that an agent gives after it has asked colleagues."""

import pytest

from tests.checks import shop
from tests.doubles import Answer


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
