"""A chat reads the same at any age, and after an erasure. Waiting work takes a signal."""

import re

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import desk_company
from tests.web.dashboard.browser import PHONE, forwarded
from tests.web.dashboard.desk_company import has_answered, say, send
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.real]


@pytest.fixture(scope="module")
def node(browser):
    with desk_company.running() as running:
        yield running


@pytest.fixture
def tab(open_tab, node):
    opened = open_tab(node)
    yield opened
    opened.check()


def entries(main):
    return main.locator(".thread > li:not(.hint)").all_inner_texts()


@pytest.mark.certifies(4204)
def test_old_history_reads_as_it_did_at_the_time(node, tab):
    node.answers["second half"] = "One answer to both."
    main = tab.go(send(node, "old", "Take your time"))
    button(main, "Stop").click()
    shows(main, "was stopped")
    other = tab.beside()
    button(other.go("/seats/support"), "Pause").click()
    other.page.get_by_label("Why (optional)").fill("We move offices")
    button(other.page.get_by_role("dialog"), "Pause").click()
    shows(other.page, "Ada has paused Support")
    other.page.close()
    for text in ("Go on with the first half", "Go on with the second half"):
        send(node, "old", text)
    shows(main.get_by_role("status"), "Reason: We move offices")
    main.get_by_text("not read yet").nth(1).wait_for()
    tab.shot("chat-paused")
    button(main, "Resume").click()
    shows(main, "One answer to both.")
    has_answered(node, "old", 3)
    shows(tab.go("/chat?seat=support&name=old"), "One answer to both.")
    at_the_time = entries(main)
    assert len(at_the_time) == 6

    route = say(node, "old", *(f"Go on, {number}" for number in range(42)))
    for size in (PHONE, tab.page.viewport_size):
        tab.page.set_viewport_size(size)
        tab.go(route)
        for oldest, next_oldest in ((22, "Go on, 2"), (2, "Take your time")):
            first = main.get_by_text(f"Go on, {oldest}", exact=True)
            first.wait_for()
            button(main, "Show earlier messages").scroll_into_view_if_needed()
            top = first.bounding_box()["y"]
            button(main, "Show earlier messages").click()
            main.get_by_text(next_oldest, exact=True).wait_for()
            tab.scheme("light")  # three frames
            assert first.bounding_box()["y"] == pytest.approx(top, abs=2)
        assert entries(main)[:6] == at_the_time


@pytest.mark.certifies(4204)
def test_more_waiting_messages_than_a_page_have_one_answer(node, tab):
    node.answers["part 22"] = "All parts are read."
    main = tab.go(say(node, "many", *(f"Hello {number}" for number in range(45))))
    shows(main, "Hello 44")
    node.call("seat.pause", handle="support")
    for number in range(23):
        send(node, "many", f"part {number}")
    main.get_by_text("not read yet").nth(22).wait_for()
    button(main, "Resume").click()
    has_answered(node, "many", 68)
    shows(main, "All parts are read.")
    main.get_by_text("not read yet").first.wait_for(state="detached")
    assert main.locator(".thread").inner_text().count("All parts are read.") == 1
    assert len(re.findall(r"part \d", main.locator(".thread").inner_text())) == 23
    assert "Hello 0" not in main.inner_text()


@pytest.mark.certifies(4203, 4205)
def test_an_erased_chat_leaves_an_open_tab_and_its_item_is_listed(node, tab):
    typed = "Card 4111 fails\nsee __init__.py, 2*3*4 and ```x```"
    main = tab.go("/chat?seat=support&name=card")
    main.get_by_label("Message").fill(typed)
    tab.page.keyboard.press("Enter")
    button(main, "Make this an item").click()
    button(tab.page, "File it").click()
    tab.page.wait_for_url("**/work/FERN-*")
    shows(main, "see __init__.py, 2*3*4 and ```x```")
    assert typed in read(node, "work.show", key=tab.page.url.rpartition("/")[2])["body"]

    tab.go("/chat?seat=support&name=card").get_by_label("Message").fill("Take your time, 4111")
    tab.page.keyboard.press("Enter")
    button(main, "Stop").click()
    shows(main.locator(".chat-list"), "4111")
    other = tab.beside()
    other.go("/conversations").get_by_role("link", name="Take your time, 4111").click()
    button(other.page, "Erase this chat").click()
    dialog = other.page.get_by_role("dialog")
    shows(dialog, "This erases the whole chat: 2 messages")
    dialog.get_by_role("link", name="Card 4111 fails").wait_for()
    other.shot("erase")
    button(dialog, "Erase").click()
    shows(other.page, "This conversation was erased")
    other.page.close()

    shows(main, "This chat was erased")
    until(lambda: "4111" not in main.inner_text(), 45)
    assert entries(main) == []
    button(main, "Erase this chat").wait_for(state="detached")
    tab.shot("chat-erased")
    main.get_by_label("Message").fill("Hello again")
    tab.page.keyboard.press("Enter")
    shows(main, "The earlier messages of this chat were erased")
    button(main, "Make this an item").wait_for()
    assert len(entries(main)) == 3


def test_an_erasure_in_part_lists_what_stays(node, tab):
    file = "/srv/crewlet/data/record/2027-01-08.db.corrupt"

    def in_part(route):
        response = forwarded(route)
        body = response.json()
        if body["rows"][0]["state"] == "done":
            kept = [{"what": f"the damaged {file} on node-0", "command": f"rm {file}"}]
            body["rows"][0] |= {"state": "partial", "kept": kept}
        route.fulfill(response=response, json=body)

    main = tab.go(say(node, "partly", "Hello"))
    tab.page.route("**/acts/task.erase", in_part)
    button(main, "Erase this chat").click()
    button(tab.page.get_by_role("dialog"), "Erase").click()
    shows(tab.page.get_by_role("dialog", name="Not all of the chat is erased"), f"rm {file}")
    tab.shot("erase-partial")


@pytest.mark.certifies(4206)
def test_a_waiting_task_says_what_for_and_takes_a_signal(node, tab):
    route = send(node, "kim", "Refund Kim", handle="billing", id="refund-812")
    send(node, "lee", "Refund Lee", handle="billing", id="refund-813")
    main, dialog = tab.go(route), tab.page.get_by_role("dialog")
    shows(main, "Waits for an answer named “manager”")
    tab.shot("chat-waits")
    main.get_by_title("Open the turn").click()
    shows(main, "find the order")
    button(main, "Give the answer manager").click()
    shows(dialog, "its work on “Refund Kim”")
    tab.shot("signal")
    dialog.get_by_label("Kind of answer").select_option("json")
    dialog.get_by_role("textbox").fill("{approved}")
    button(dialog, "Send").click()
    shows(dialog, "This is not JSON")
    dialog.get_by_role("textbox").fill('{"approved": true}')
    button(dialog, "Send").click()
    shows(main, "signal received")
    shows(tab.go(route), "The manager said {'approved': True}.")

    shows(tab.go("/seats/billing"), "Refund Lee")
    button(main, "Cancel the work on refund-813").click()
    tab.shot("agent-cancel")
    button(dialog, "Cancel").click()
    tab.shot("agent-waits")
    button(main, "Give the answer manager").click()
    dialog.get_by_role("textbox").fill("only half")
    node.call("task.signal", handle="billing", id="refund-813", name="manager", value="no")
    main.get_by_text("Begun and waiting").wait_for(state="detached")
    button(dialog, "Send").click()
    dialog.get_by_role("alert").wait_for()
    assert dialog.get_by_role("textbox").input_value() == "only half"
    assert node.call("task.show", handle="billing", id="refund-813")[0]["answer"].endswith("'no'.")


def test_a_turns_page_names_the_running_step(node, tab):
    tab.go(send(node, "bank", "Ask the bank", handle="billing")).get_by_title(
        "Open the turn"
    ).click()
    shows(tab.page, "Now: runs the step call the bank")
    tab.shot("turn-running")
    button(tab.page, "Stop").click()


@pytest.mark.certifies(4200)
def test_each_page_and_command_marks_a_guessed_cost(node, tab):
    key = write(node, "work.new", title="Answer Kim", assignee="support")["key"]
    until(lambda: read(node, "work.show", key=key)["turns"], 60)
    chat = say(node, "cost", "Hello")
    until(lambda: node.call("history.usage")[0]["total"]["requests"], 90)
    turn = node.call("history.turns", seat="support")[0]["rows"][0]["id"]
    pages = ("/team", "/spend", "/activity", "/conversations", "/seats/support?tab=spend")
    for route in (chat, f"/turns/{turn}", f"/work/{key}", "/", *pages, "/overview"):
        shows(tab.go(route), "(a guess)")
    shows(tab.go("/spend"), "house-model")
    tab.shot("spend-guess")
    for words, mark in {
        ("spend",): "~",
        ("usage",): "~",
        ("turn", "show", turn): "~",
        ("work", "show", key): "(a guess)",
    }.items():
        assert mark in node.text(*words), words


@pytest.mark.certifies(4202)
def test_an_alarm_retries_all_failed_messages_in_their_order(node, tab):
    texts = [f"Find old invoice {number}" for number in (1, 2, 3)]
    for text in texts:
        node.call("send", handle="billing", text=text)
    until(lambda: [one["count"] for one in node.call("alarms")] == [3], 60)
    node.call("seat.pause", handle="billing")
    main = tab.go("/alarms")
    assert "crewlet" not in main.inner_text()
    tab.shot("alarms")
    main.get_by_role("link", name="Retry all 3").click()
    shows(main, texts[0])
    tab.shot("failed-messages")
    button(tab.page.get_by_role("dialog"), "Retry 3").click()
    shows(main, "No failed messages")
    assert [one["text"] for one in node.call("inbox.peek", handle="billing")] == texts
