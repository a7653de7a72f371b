"""A chat shows what was typed, reads its history in pages, and says what it could not read."""

import re

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard.form_companies import studio
from tests.web.dashboard.test_work_pages import button, shows

pytestmark = [pytest.mark.long, pytest.mark.real]


@pytest.fixture(scope="module")
def node():
    with studio() as running:
        yield running


def say(node, name, *texts):
    def is_answered():
        (page,) = node.call("task.history", handle="dev", conversation=name, limit=1)
        return [(one["text"], one["state"]) for one in page["exchanges"]] == [(text, "done")]

    for text in texts:
        node.call("send", handle="dev", text=text, conversation=name, for_chat=True)
        until(is_answered, 45)
    return f"/chat?seat=dev&name={name}"


@pytest.mark.certifies(3404)
def test_a_send_reads_no_earlier_turn_and_a_failed_page_has_a_retry(open_tab, node):
    texts = [f"message {number}." for number in range(65)]
    route = say(node, "long", *texts)
    tab = open_tab(node)
    asked = []
    tab.page.on("request", lambda request: asked.append(request.url))
    thread = (main := tab.go(route)).get_by_role("list", name="Thread")
    shows(thread, "message 64.")

    tab.page.route("**/history/dev?*before=*", lambda route: route.abort())
    button(main, "Show earlier messages").click()
    shows(main.get_by_role("alert"), "The node does not answer")
    tab.page.unroute_all()
    button(main, "Try again").click()
    for oldest in (25, 5):
        shows(thread, f"message {oldest}.")
        button(main, "Show earlier messages").click()
    shows(thread, "message 0.")
    assert [url for url in asked if "/turns/" in url] == []

    asked.clear()
    main.get_by_label("Message").fill("__init__.py and 2*3*4")
    tab.page.keyboard.press("Enter")
    thread.get_by_text("Done.", exact=True).nth(65).wait_for()
    assert thread.locator(".said").all_text_contents() == [*texts, "__init__.py and 2*3*4"]
    assert len({url for url in asked if "/turns/" in url}) <= 1  # at most the new turn
    assert [url for url in asked if re.search("before=[^&]", url)] == []


@pytest.mark.certifies(3401)
def test_each_message_has_its_own_draft_of_an_item(open_tab, node):
    tab = open_tab(node)
    main = tab.go(say(node, "twice", "Fix it\nthe first", "Fix it\nthe second"))
    dialog = tab.page.get_by_role("dialog")
    button(main, "Make this an item").nth(0).click()
    dialog.get_by_label("Title").fill("Another title")
    button(dialog, "Keep as draft").click()
    button(main, "Make this an item").nth(1).click()
    assert "the second" in dialog.get_by_label("Description").input_value()
    assert dialog.get_by_label("Title").input_value() == "Fix it"


@pytest.mark.certifies(3405)
def test_a_turns_page_lists_its_steps_without_their_values(open_tab, node):
    tab = open_tab(node)
    tab.go(say(node, "steps", "refund")).get_by_title("Open the turn").click()
    shows(tab.page.get_by_role("table", name="Steps"), "find the order")
    assert "a-secret-value" not in tab.page.content()
    tab.check()
