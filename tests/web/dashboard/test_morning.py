"""The inbox in the morning: one list with `todo`, the report below it, and the keyboard."""

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

COMPANY = """
name: Acme
project: ENG
budget: {day: 5 USD}
handler: {command: ["true"]}
roles:
  - {name: Ada, kind: human}
  - {name: Dev}
  - {name: Ops}
"""


@pytest.fixture(scope="module")
def morning(browser):
    with site.running(COMPANY) as node:
        file = node.data.with_name("company.yaml")
        file.write_text(COMPANY + "  - {name: Gpu, placement: {node: elsewhere}}\n")
        node.text("apply", str(file))
        for title, fields in {
            "Keep the form's state on phones": {"state": "review"},
            "Export invoices as CSV": {"state": "doing"},
            "Mail the export each month": {"blocked_by": ["ENG-2"]},
            "Choose a licence": {"ask": "ada", "question": "MIT or Apache-2.0?"},
            "Round VAT once": {},
        }.items():
            write(node, "work.new", title=title, assignee="dev", **fields)
        write(node, "work.set", key="ENG-5", state="done")
        node.call("seat.pause", handle="ops")
        yield node


@pytest.mark.certifies(923)
def test_the_inbox_has_the_rows_of_todo_and_then_the_report(open_tab, morning, axe):
    tab = open_tab(morning)
    shows(
        tab.go("/work").locator(".item-card", has_text="as CSV"), "Stalled: its agent has stopped"
    )
    tab.shot("morning-board")
    rows = [row["id"] for row in morning.cli("todo")]
    assert rows == ["ops", "seats_unplaceable", "ENG-4", "ENG-1"]
    assert rows == [row["id"] for row in morning.cli("report")["needs_you"]]
    main = tab.go("/")
    for text in (
        "No node fits",
        "MIT or Apache",
        "Paused",
        "Waits for ENG-2",
        "Not checked",
        "No backup",
    ):
        shows(main, text)
    assert main.locator(".row").count() == len(rows) + 3
    assert tab.violations(axe) == []
    tab.shot("morning-inbox")


@pytest.mark.certifies(440)
def test_markup_in_the_report_stays_text(open_tab, morning):
    tab = open_tab(morning)
    tab.hostile(keep=("kind",))
    shows(tab.go("/"), "Done in the last 24 hours")
    tab.check()


def test_keys_move_open_and_accept_and_the_search_finds_an_action(open_tab, morning):
    key = write(morning, "work.new", title="Add a logo", assignee="dev", state="review")["key"]
    tab = open_tab(morning)
    shows(tab.go("/"), "Add a logo")
    keyboard = tab.page.keyboard
    keyboard.press("?")
    shows(tab.page.get_by_role("dialog"), "Next row")
    keyboard.press("Escape")
    keyboard.type("jjjko")
    tab.page.wait_for_url("**/work/ENG-4")
    keyboard.press("Control+k")
    tab.page.get_by_role("dialog").get_by_role("combobox").fill("accept logo")
    tab.page.get_by_role("option", name=f"Accept: {key}").click()
    shows(tab.page.locator(".row:focus"), "Accept")
    keyboard.press("a")
    until(lambda: read(morning, "work.show", key=key)["state"] == "done")
    assert read(morning, "work.show", key="ENG-1")["state"] == "review"


def test_a_budget_is_changed_on_the_page_spend(open_tab, morning):
    tab = open_tab(morning)
    button(tab.go("/spend"), "Edit the budget: company, day").click()
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_label("Per day").fill("9")
    tab.shot("morning-budget")
    dialog.locator(".primary").click()
    button(dialog, "Apply").click()
    until(lambda: morning.cli("report")["budget_usd"] == 9)
