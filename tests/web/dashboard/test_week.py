"""A company after a week: its pages are accessible, and its inbox settles each kind of row."""

import re

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import week_company
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]

FOUNDERS_PAGES = {
    "/": "Why did churn rise",
    "/chat?seat=writer&name=tag": "Make this an item",
    "/work": "cannot work",
    "/work/LUM-1": "get customer",
    "/work/LUM-2": "KeyError",
    "/work/LUM-3": "a setting is wrong",
    "/work/LUM-4": "I found the cause",
    "/pages": "Deploys",
    "/team": "Security",
    "/seats/security": "Check the key",
    "/seats/support": "wants to call",
    "/seats/analyst?tab=turns": "Analyst",
    "/spend": "The company",
    "/activity": "Invoices round VAT twice",
}

NOTIFICATIONS = """
window.shown = [];
document.hasFocus = () => false;
window.Notification = class extends Notification {
  static permission = "granted";
  static requestPermission = async () => "granted";
  constructor(text, options) { super(text, options); window.shown.push(text); }
};
"""


@pytest.fixture(scope="module")
def week(browser):
    with week_company.running() as running:
        yield running


@pytest.mark.certifies(444)
def test_a_founders_page_is_accessible_and_asks_no_other_host(open_tab, week, axe):
    tab, found, urls = open_tab(week), [], []
    tab.page.on("request", lambda request: urls.append(request.url))
    for route, text in FOUNDERS_PAGES.items():
        shows(tab.go(route), text)
        for scheme in ("dark", "light"):
            tab.scheme(scheme)
            found += [f"{route} {scheme}: {one}" for one in tab.violations(axe)]
        tab.shot(f"week{re.sub('[^a-z0-9]+', '-', route.lower())}")
    assert found == []
    assert [url for url in urls if not url.startswith(tab.base)] == []


def test_a_held_agents_tries_are_one_line_of_the_activity(open_tab, week):
    def tries():
        week.call("seat.release", handle="security", reason="setup")
        return len(week.call("history.turns", seat="security")[0]["rows"]) > 1

    until(tries, 60, why="security has tried again")
    line = open_tab(week).go("/activity").locator(".turn-line", has_text="Security")
    shows(line, re.compile(r"\d+ tries"))
    assert line.count() == 1


def test_the_inbox_settles_each_row_in_place_and_notifies(open_tab, week):
    tab = open_tab(week)
    tab.context.add_init_script(NOTIFICATIONS)
    main, dialog = tab.go("/"), tab.page.get_by_role("dialog")
    until(lambda: tab.page.title().startswith("(5) Inbox"), 60, why="five things wait")
    button(main, "Notify me").click()
    write(week, "work.comment", key="LUM-8", text="Which columns?", ask="ada")
    shown = until(lambda: tab.page.evaluate("window.shown"), 60, why="it notifies")
    assert shown == ["A question on LUM-8: Export invoices as CSV"]
    button(main, "Answer LUM-8").click()
    dialog.get_by_label("Your answer").fill("All of them")
    button(dialog, "Answer").click()

    button(main, "Accept LUM-4").click()
    button(main, "Send back LUM-6").click()
    dialog.get_by_label("What must change?").fill("Add an example")
    button(dialog, "Send back").click()

    main.get_by_text("Details").click()
    shows(main, 'week_company.py", line')
    button(main, "Reassign").click()
    main.get_by_role("option", name="Backend").click()

    button(main, "Set key").click()
    dialog.get_by_label("Key").fill(week_company.GOOD_KEY)
    assert week_company.GOOD_KEY not in tab.page.evaluate("JSON.stringify(localStorage)")
    button(dialog, "Set key").click()
    until(lambda: tab.page.title().startswith("(1) Inbox"), 90, why="only the refund waits")
    items = {n: read(week, "work.show", key=f"LUM-{n}") for n in (2, 4, 6, 8)}
    assert (items[2]["assignee"], week.call("dlq.list")) == ("backend", [])
    assert (items[4]["state"], items[6]["state"], items[8]["questions"]) == ("done", "doing", [])
    assert "Add an example" in [one["text"] for one in items[6]["comments"]]
    until(lambda: read(week, "work.show", key="LUM-3")["comments"], 60, why="the new key works")


def test_a_failed_message_is_sent_to_another_agent(open_tab, week):
    week.call("send", handle="analyst", text="Count the sign-ups")
    main = open_tab(week).go("/")
    button(main.locator(".request", has_not_text="LUM-"), "Reassign").click()
    main.get_by_role("option", name="Frontend").click()

    def handled():
        turn = week.call("history.turns", seat="frontend")[0]["rows"][0]
        return "Count the sign-ups" in str(week.call("history.turn", id=turn["id"])[0]["input"])

    until(handled, 60, why="frontend has the message")


def test_a_schedule_runs_now(open_tab, week):
    tab = open_tab(week)
    button(tab.go("/schedules"), "Run now: weekly-notes").click()
    shows(tab.page, "Sent the message of")
    shows(tab.go("/activity?seat=writer"), "A message from a schedule")
