"""A person's day in Chromium: a real node, a tool server, and a model that the test steps."""

import queue
import sys
from pathlib import Path

import pytest

from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.browser import HOSTILE
from tests.web.dashboard.test_work_pages import button, link, shows, titled
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

COMPANY = """
name: Lumen
project: LUM
models:
  main:
    openai: m
    base_url: {url}/v1
    context_tokens: 100000
    price: {{input: 3, output: 15}}
handler: {{agent: {{models: [main]}}}}
tools:
  billing:
    command: ["{python}", -S, "{server}"]
    read: [get_customer]
    write: [refund]
    approve: [refund]
roles:
  - {{name: Ada, kind: human}}
  - {{name: Support}}
"""

LOOK_UP = Answer(
    "Looking up the customer.", calls=[("billing__get_customer", {"email": "kim@example.org"})]
)
REFUND = Answer("", calls=[("billing__refund", {"customer": "cus_812", "usd": 480})])
CUT_OFF = Answer("And so", cut=True)


@pytest.fixture
def company(browser):
    """A node, and the queue from which its model takes each answer."""
    answers = queue.Queue()
    vendor = Vendor(lambda asked: answers.get(timeout=300))
    server = Path(__file__).with_name("billing_server.py")
    with vendor.serving():
        text = COMPANY.format(url=vendor.url, python=sys.executable, server=server)
        with site.running(text) as running:
            yield running, vendor, answers


@pytest.fixture
def tab(open_tab, company):
    opened = open_tab(company[0])
    opened.context.set_default_timeout(60_000)  # the first turn starts the tool server
    return opened


def asked(vendor, count):
    until(lambda: len(vendor.seen) >= count, 60, why=f"the model has request {count}")
    return str(vendor.seen[count - 1].messages)


def looks(tab, name, axe):
    tab.shot(name)
    assert tab.violations(axe) == []


def test_a_person_watches_steers_approves_and_reads(tab, open_tab, company, axe):
    running, vendor, answers = company
    shows(tab.settled(), "Nothing waits for you")
    body = "Kim was charged **twice** in March. Check the invoice and refund what is too much."
    write(running, "work.new", project="LUM", title="Refund Kim", body=body, assignee="support")
    shows(tab.go("/work").locator(".item-card"), "Support is working")
    main = tab.go("/work/LUM-1")
    shows(main, "Working…")
    asked(vendor, 1)
    main.get_by_label("New comment").fill("Only the March invoice, please.")
    button(main, "Comment").click()
    shows(main.locator(".thread"), "Only the March invoice")
    answers.put(LOOK_UP)
    main.get_by_text("billing: get customer").click()
    shows(main.locator(".call"), "last_invoice_usd")
    assert "tells you: Only the March invoice" in asked(vendor, 2)
    looks(tab, "thread-running", axe)
    answers.put(REFUND)
    shows(main, "Waits for you")
    looks(tab, "thread-approval", axe)

    viewer = open_tab(running, "viewer")
    shows(viewer.go("/work/LUM-1"), "wants to call")
    assert viewer.page.locator("main :is(button, textarea, .transcript)").count() == 0
    viewer.page.goto("about:blank")

    shows(tab.go("/"), "Waiting for you")
    assert tab.page.title().startswith("(1) Inbox")
    looks(tab, "inbox", axe)
    link(main, "LUM-1 Refund Kim").click()
    for _ in range(2):
        answers.put("Refunded **480 USD** to Kim.")
    button(main.locator(".thread"), "Approve").click()
    shows(main.locator(".bubble"), "Refunded 480 USD to Kim.")
    assert "ada approved one call" in str(vendor.seen[-1].messages)
    assert "Refunded" in read(running, "work.show", key="LUM-1")["comments"][-1]["text"]
    looks(tab, "thread-done", axe)


def test_a_turn_is_stopped_fails_and_is_tried_again(tab, company, axe):
    running, vendor, answers = company
    write(running, "work.new", project="LUM", title="Plan the launch", assignee="support")
    main = tab.go("/work/LUM-1")
    answers.put(Answer(HOSTILE, calls=[("billing__get_customer", {HOSTILE: HOSTILE})]))
    asked(vendor, 2)
    button(main, "Stop").click()
    shows(tab.page, "stops after its current step")
    shows(main.locator(".about"), "Stopped")
    answers.put("This is for the closed request.")
    until(answers.empty, why="the closed request has taken its answer")
    button(main, "Transcript").click()
    main.locator(".call summary").click()
    shows(main.locator(".call-body"), "<script")
    tab.shot("thread-hostile")
    button(main, "Transcript").click()
    for answer in (CUT_OFF, CUT_OFF):
        answers.put(answer)
    button(main, "Retry").click()
    shows(main.locator(".request"), "cut off")
    shows(main.locator(".about"), "Failed")
    looks(tab, "thread-failed", axe)
    answers.put("We launch on Monday.")
    button(main.locator(".request"), "Retry").click()
    shows(main.locator(".bubble"), "We launch on Monday.")


def test_a_chat_has_a_memory_and_an_address(tab, company, axe):
    _, vendor, answers = company
    main = tab.go("/chat")
    looks(tab, "chat-empty", axe)
    for text, answer in (
        ("Draft a tagline", "Billing that **never** surprises your customers."),
        ("Make it shorter", "No surprises."),
    ):
        answers.put(answer)
        main.get_by_label("Message").fill(text)
        tab.page.keyboard.press("Enter")
        shows(main.locator(".thread"), answer.replace("*", ""))
    assert "surprises your customers" in asked(vendor, 2)
    tab.page.reload()
    shows(main.locator(".thread"), "No surprises.")
    shows(main.locator(".thread"), "Draft a tagline")
    assert main.locator(".bubble .entry-head b").all_inner_texts() == ["Ada", "Support"] * 2
    looks(tab, "chat", axe)
    button(main, "Make this an item").first.click()
    button(tab.page, "File it").click()
    answers.put("On it.")
    shows(titled(tab, "LUM-1: Draft a tagline").locator("blockquote"), "surprises your customers")
    shows(main.locator(".bubble"), "On it.")


@pytest.mark.certifies(884)
def test_a_chat_with_a_busy_seat_says_what_it_waits_for_and_stays_listed(tab, company, axe):
    running, vendor, answers = company
    for title in ("First", "Second"):
        running.call("state.write", verb="work.new", args={"title": title, "assignee": "support"})
        asked(vendor, 1)
    main = tab.go("/chat")
    main.get_by_label("Message").fill("How is it going?")
    tab.page.keyboard.press("Enter")
    shows(main, "Support is working on LUM-1; 1 ahead")
    tab.page.reload()
    shows(main.locator(".thread"), "How is it going?")
    shows(main.locator(".chat-list"), "How is it going?")
    assert main.get_by_role("link", name="Show that work").get_attribute("href") == "#/work/LUM-1"
    looks(tab, "chat-waiting", axe)
    for answer in ("One.", "Two.", "Fine."):
        answers.put(answer)
    shows(main.locator(".thread"), "Fine.")
    assert main.locator(".thread").inner_text().count("How is it going?") == 1


def test_the_same_in_a_terminal(company):
    running, _, answers = company
    for answer in ("Hello.", REFUND, "Refunded."):
        answers.put(answer)
    assert running.text("chat", "support", "--conversation", "kim", typed="Hi\n\n") == "Hello.\n"
    running.call("send", handle="support", text="Refund Kim", conversation="kim")
    until(lambda: running.call("todo"), 60, why="the refund waits")
    (row,) = running.call("todo")
    assert row["id"] in running.text("todo")
    assert "approved" in running.text("approve", row["id"])
    until(answers.empty, 60, why="the turn goes on")
    shown = running.text("turn", "show", row["turn_id"], "--follow")
    assert "result billing__refund succeeded\n    Refunded 480 USD." in shown
    assert shown.endswith("answer\n    Refunded.\n")
    assert "#code=crewlet_ada-" in running.text("invite", "ada")
