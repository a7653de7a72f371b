"""A schedule, a table on a phone and a page in the trash are handled where they are shown."""

import pytest

from tests.web.dashboard import desk_company
from tests.web.dashboard.browser import PHONE
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.real]


@pytest.fixture(scope="module")
def node(browser):
    with desk_company.running() as running:
        yield running


def test_a_schedule_is_edited_and_removed_in_its_row(node, open_tab):
    tab = open_tab(node)
    main, dialog = tab.go("/schedules"), tab.page.get_by_role("dialog")
    shows(main, "Weekdays at 09:00")
    tab.shot("schedules")
    button(main, "Edit summary").click()
    dialog.get_by_label("When (cron)").fill("30 7 * * FRI")
    dialog.get_by_label("Message").fill("Sum up the week")
    tab.shot("schedule-edit")
    for step in ("Preview", "Apply"):
        button(dialog, step).click()
    shows(main.get_by_role("row").filter(has_text="Fridays at 07:30"), "Sum up the week")
    button(main, "Remove summary").click()
    button(dialog, "Apply").click()
    shows(main, "No schedules")
    assert node.call("schedule.ls") == []
    tab.check()


def test_a_phone_sorts_searches_and_edits_a_table(node, open_tab):
    sheet = "name,city,score\nAcme,Oslo,3\nBolt,Rome,9\nZed,Oslo,5\n"
    node.text("data", "import", "leads", "-", typed=sheet)
    tab = open_tab(node, viewport=PHONE)
    main = tab.go("/data/leads")
    main.get_by_label("Sort by").select_option("-score")
    main.get_by_label("Filter", exact=True).fill("oslo")
    shows(main, "2 of 3 rows")
    assert main.locator("[data-label=name]").all_inner_texts() == ["Zed", "Acme"]
    main.get_by_text("Edit", exact=True).locator("visible=true").first.click()
    assert tab.page.get_by_role("dialog").get_by_label("name").input_value() == "Zed"
    tab.check()


def test_a_page_whose_title_is_taken_is_restored_under_another(node, open_tab):
    old = write(node, "page.new", space="handbook", title="Refunds", body="Old rules")["id"]
    write(node, "page.set", page=old, trashed=True)
    write(node, "page.new", space="handbook", title="Refunds", body="New rules")
    tab = open_tab(node)
    main, dialog = tab.go(f"/pages/{old}"), tab.page.get_by_role("dialog")
    button(main, "Restore").click()
    dialog.get_by_label("Title").fill("refunds")
    button(dialog, "Restore").click()
    shows(dialog, "Another page has this title")
    tab.shot("page-restore")
    dialog.get_by_label("Title").fill("Refunds of 2026")
    button(dialog, "Restore").click()
    main.get_by_role("heading", name="Refunds of 2026").wait_for()
    assert not read(node, "page.show", page=old).get("trashed")
    tab.check()
