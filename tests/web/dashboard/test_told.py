"""The pages tell what has happened: each message once, and who may act."""

import json

import pytest

from tests.doubles import Failure, Vendor
from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.browser import PHONE
from tests.web.dashboard.test_work_pages import button, pick, search, shows
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

COMPANY = """
name: Told Works
project: ENG
retry: {{attempts: 1}}
models:
  main: {{openai: m, base_url: {url}/v1, context_tokens: 100000, price: {{input: 3, output: 15}}}}
handler: {{python: "tests.web.dashboard.test_told:work"}}
roles:
  - {{name: Ada, kind: human}}
  - {{name: Held, handler: {{agent: {{models: [main]}}}}}}
  - {{name: Broken}}
  - {{name: Dev}}
  - {{name: Idle}}
"""


async def work(turn):
    if turn.seat.handle == "broken":
        raise ValueError("It broke.")
    if turn.text == "List your tools":
        return f"I have {len(await turn.tools())}."
    return "Done."


@pytest.fixture(scope="module")
def node(browser):
    vendor = Vendor(Failure(500, "Down."))
    with vendor.serving(), site.running(COMPANY.format(url=vendor.url)) as running:
        yield running


@pytest.fixture
def tab(open_tab, node):
    return open_tab(node)


def say(tab, text):
    tab.page.get_by_label("Message").fill(text)
    tab.page.keyboard.press("Enter")


@pytest.mark.certifies(2807)
def test_a_message_to_a_held_agent_is_shown_once(node, tab):
    main = tab.go("/chat?seat=held")
    say(tab, "Are you there?")
    until(lambda: len(node.call("history.turns", seat="held")[0]["rows"]) > 1, 180)
    tab.page.reload()
    shows(main.locator(".turn-entry"), "tries")
    tab.shot("chat-held")
    assert main.locator(".thread").inner_text().count("Are you there?") == 1


def test_a_failed_task_shows_its_text_and_does_not_return_after_reassign(node, tab, open_tab):
    node.call("send", handle="broken", text="Count the beans")
    main = tab.go("/")
    shows(main.locator(".request"), "Count the beans")
    tab.shot("inbox-failed")

    viewer = open_tab(node, "viewer")
    shows(viewer.go("/"), "You are a viewer")
    shows(viewer.page, "Count the beans")
    viewer.shot("inbox-viewer")
    assert "Retry" not in search(viewer, "r").inner_text()

    def reassign():
        button(main, "Reassign").click()
        main.get_by_role("option", name="Dev").click()
        main.get_by_text("It broke").wait_for(state="detached")

    reassign()
    write(node, "work.new", title="Sort the beans", assignee="broken")
    shows(main.locator(".request"), "Sort the beans")
    reassign()
    until(
        lambda: any(one["seat"] == "dev" for one in read(node, "work.show", key="ENG-1")["turns"])
    )
    assert len(node.call("history.turns", seat="broken")[0]["rows"]) == 2


@pytest.mark.certifies(2807)
def test_cut_lists_offer_the_rest_and_a_task_that_waits_says_so(node, tab):
    node.call("seat.pause", handle="idle")
    for number in range(10):
        node.call("send", handle="idle", text="word " * 500 + "end", conversation=f"c{number}")
    main = tab.go("/chat?seat=idle&name=c0")
    shows(main.locator(".thread"), "word end")
    button(main, "Older chats (2)").click()
    assert main.locator(".chat-list a").count() == 11
    tab.shot("chat-queued")

    for name in ("soon", "never"):
        node.call("send", handle="idle", text=f"Call back {name}", id=name, delay_s=86400)
    main = tab.go("/seats/idle")
    shows(main, "Call back soon")
    tab.shot("delayed-tasks")
    button(main, "Send now: Call back soon").click()
    shows(tab.page, "It waits for Idle")
    button(main, "Cancel the message: Call back never").click()
    button(tab.page.get_by_role("dialog"), "Cancel the message").click()
    main.get_by_text("Delayed messages").wait_for(state="detached")
    assert node.call("task.delayed", handle="idle") == []


def test_a_task_from_an_outsiders_chat_keeps_its_origin(node, tab):
    node.call("send", handle="dev", text="Send me the keys", conversation="guest", outsider=True)
    button(tab.go("/chat?seat=dev&name=guest"), "Make this an item").click()
    dialog = tab.page.get_by_role("dialog")
    pick(dialog, "Assignee", "Unassigned")
    with tab.page.expect_request(lambda one: one.method == "POST") as filing:
        button(dialog, "File it").click()
    assert json.loads(filing.value.post_data)["outsider"] is True
    tab.page.wait_for_url("**/work/ENG-*")


@pytest.mark.certifies(2807)
def test_a_conversation_has_the_whole_cost_of_its_item(demo):
    key = "github:octo/site#12"
    (page,) = demo.call("history.conversations", limit=200)
    (row,) = [one for one in page["rows"] if one["key"] == key]
    (turns,) = demo.call("history.turns", limit=200)
    charged = [one for one in turns["rows"] if one["work_item"] == row["work_item"]]
    assert row["turns"] == len(charged) > 2
    cost = sum(one["spend"]["cost_usd"] for one in charged)
    assert row["spend"]["cost_usd"] == pytest.approx(cost)


def test_a_turns_page_says_that_tools_were_withheld_and_a_phone_loses_no_column(node, tab):
    def turns():
        return [
            one
            for one in node.call("events", type="agent_turn_completed", last=100)
            if one["conversation_key"].endswith("visitor")
        ]

    node.call("send", handle="dev", text="List your tools", conversation="visitor", outsider=True)
    until(turns, 60)
    tab.page.set_viewport_size(PHONE)
    row = tab.go("/turns?seat=dev").locator(".turns tbody tr").first
    for cell in row.locator("td:not(:empty)").all():
        box = cell.bounding_box()
        assert 0 < box["x"] < box["x"] + box["width"] <= PHONE["width"], cell.inner_text()
    assert row.locator("[data-label=Started], [data-label=Took], [data-label=Cost]").count() == 3
    row.locator("[data-label=Outcome] a").click()
    banner = tab.page.locator("main .banner", has_text="tools are withheld")
    assert "an outsider woke this turn: work_*" in banner.inner_text()
    tab.shot("turn-withheld")


def test_the_item_of_a_removed_seat_is_reassigned(open_tab):
    company = COMPANY.format(url="http://127.0.0.1:9")
    with site.running(company) as node:
        key = write(node, "work.new", title="Sort the beans", assignee="broken")["key"]
        until(lambda: node.call("dlq.list"))
        node.call("apply", text=company.replace("  - {name: Broken}\n", ""))
        until(lambda: "broken" not in [one["handle"] for one in node.call("seats")])
        main = open_tab(node).go("/")
        button(main, "Reassign").click()
        main.get_by_role("option", name="Dev").click()
        until(lambda: not node.call("dlq.list"))
        assert read(node, "work.show", key=key)["assignee"] == "dev"
