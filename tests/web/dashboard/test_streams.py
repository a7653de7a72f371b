"""Words reach a browser as they are written: in the example web application, and in Chat."""

import shutil
from contextlib import ExitStack

import pytest

from tests.end_to_end.harness import Company
from tests.end_to_end.test_web_hosts import EXAMPLES, kill, serving
from tests.node.streams.served import Writer
from tests.web.dashboard import site
from tests.web.dashboard.browser import WAIT_MS

pytestmark = [pytest.mark.long, pytest.mark.real]


@pytest.mark.certifies(2859)
def test_the_example_streams_through_a_reload_and_a_restart_and_stops(browser, tmp_path):
    def send(text):
        page.get_by_label("Your text").fill(text)
        page.get_by_role("button", name="Send").click()

    def shows(start):
        page.wait_for_function("(start) => answer.textContent.startsWith(start)", arg=start)
        return page.locator("#answer").text_content()

    words = [f"w{number}" for number in range(60)]
    whole = " ".join(words).upper()
    shutil.copy(EXAMPLES / "desk.py", tmp_path)
    company = Company(tmp_path, (EXAMPLES / "desk.yaml").read_text())
    command = "uvicorn many_workers:app --workers 2 --fd {fd}"
    with ExitStack() as stack:
        stack.callback(kill, node := company.start())
        web = stack.enter_context(serving(tmp_path, command, NODE_FOLDERS=str(company.data)))
        page = stack.enter_context(browser.new_context()).new_page()
        page.set_default_timeout(2 * WAIT_MS)
        errors = []
        page.on("pageerror", errors.append)
        page.goto(str(web.base_url))
        state = page.get_by_role("status")

        send(" ".join(words))
        assert len(shows("W0 W1 ")) < len(whole)
        page.reload()
        before = shows("W0 W1 W2 W3 W4 W5 W6 W7 W8 W9 ")
        assert whole.startswith(before)
        kill(node)
        stack.callback(kill, node := company.start())
        page.wait_for_function("(length) => answer.textContent.length < length", arg=len(before))
        assert whole.startswith(shows("W0 W1 "))  # the next attempt has replaced the draft
        state.get_by_text("Done").wait_for()
        assert shows("") == whole
        page.reload()
        state.get_by_text("Done").wait_for()
        assert shows("") == whole

        send("<b>long</b> " * 300)
        shows("<B>LONG</B> <B>LONG</B> ")
        page.get_by_role("button", name="Stop").click()
        state.get_by_text("Stopped").wait_for()
        assert (shows(""), errors) == ("", [])


@pytest.mark.certifies(2860, 3402)
def test_chat_shows_the_words_also_after_a_reload_and_then_the_answer(open_tab, tmp_path):
    writer = Writer(tmp_path)
    with site.running(writer.company) as running:
        tab = open_tab(running)
        main = tab.go("/chat?seat=dev")
        main.get_by_label("Message").fill("hello")
        tab.page.keyboard.press("Enter")
        writer.write("hello", "The **first** words")
        main.locator(".bubble strong").get_by_text("first").wait_for()
        tab.page.reload()
        writer.write("hello", " and more.")
        main.locator(".bubble").last.get_by_text("The first words and more.").wait_for()
        tab.shot("chat-writing")
        writer.answer("hello", "The answer.")
        main.locator(".bubble").last.get_by_text("The answer.").wait_for()
        assert "first words" not in main.inner_text()

        main.get_by_label("Message").fill("again")
        tab.page.keyboard.press("Enter")
        writer.write("again", "Half a thought")
        main.get_by_text("Half a thought").wait_for()
        main.get_by_role("button", name="Stop").click()
        stopped = main.locator(".bubble").filter(has_text="stopped before the end")
        stopped.get_by_text("Half a thought").wait_for()
        assert tab.errors == []
        tab.page.goto("about:blank")  # before its node stops
