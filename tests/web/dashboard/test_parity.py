"""A page can do what the command line can, and shows one figure or row for one fact."""

import re

import pytest

from crewlet import Client
from tests.doubles import Failure, Vendor
from tests.end_to_end.harness import until
from tests.features.landing.checks import shop
from tests.web.dashboard import forms, site
from tests.web.dashboard.form_companies import studio
from tests.web.dashboard.test_work_pages import button, shows
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.certifies(3406)]

ONE_AGENT = """
name: Lumen
project: LUM
models: {{main: {{openai: m, base_url: "{url}/v1", context_tokens: 100000}}}}
handler: {{agent: {{models: [main]}}}}
roles: [{{name: Ada, kind: human}}, {{name: Dev}}]
"""


@pytest.fixture(scope="module")
def node():
    with studio() as running:
        yield running


@pytest.fixture
def tab(open_tab, node):
    return open_tab(node)


def test_a_page_is_moved_and_deleted(node, tab):
    top, moved = (write(node, "page.new", space="eng", title=one)["id"] for one in ("Top", "Moved"))
    main, dialog = tab.go(f"/pages/{moved}"), tab.page.get_by_role("dialog")
    button(main, "Move").click()
    dialog.get_by_role("button", name="Below:").click()
    dialog.get_by_role("option", name="Top", exact=True).click()
    tab.shot("move-page")
    button(dialog, "Move").click()
    until(lambda: [one["id"] for one in read(node, "page.show", page=moved)["above"]] == [top], 45)
    button(main, "Move to the trash").click()
    button(main, "Delete for good").click()
    shows(dialog, "cannot be undone")
    button(dialog, "Delete").click()
    tab.page.wait_for_url("**/pages?space=eng")
    assert read(node, "page.ls", trashed=True)["pages"] == []


def test_a_table_is_deleted(node, tab):
    route = forms.table(node)
    button(tab.go(route), "Delete the table").click()
    button(tab.page.get_by_role("dialog"), "Delete").click()
    until(lambda: forms.last(route) not in forms.stores(node, route), 45)


def test_errors_name_the_fields_of_their_form(node, tab):
    dialog = tab.page.get_by_role("dialog")
    button(tab.go("/schedules"), "Add").click()
    for label, text in (("Name", "daily"), ("When (cron)", "often"), ("Message", "Report")):
        dialog.get_by_label(label, exact=True).fill(text)
    button(dialog, "Preview").click()
    assert "schedules[" not in dialog.locator(".field-note.bad").inner_text()
    assert dialog.get_by_label("When (cron)").get_attribute("aria-invalid") == "true"
    tab.shot("add-schedule")
    dialog.get_by_label("When (cron)").fill("0 0 1 1 *")
    dialog.get_by_label("Message", exact=True).fill("Write the digest")
    button(dialog, "Preview").click()
    shows(dialog, "this duplicates the schedule")
    assert "schedules[" not in dialog.inner_text()
    button(dialog, "Keep as draft").click()

    button(tab.go("/data"), "Import").click()
    dialog.get_by_label("Name of the table").fill("days")
    forms.a_file(dialog, "01/02/2027")
    button(dialog, "Preview").click()
    shows(dialog.get_by_role("alert"), 'give the option "Dates"')
    tab.shot("import-error")


def test_a_hit_shows_the_comment_that_matched(node, tab):
    key = forms.last(forms.item(node))
    write(node, "work.comment", key=key, text="The invoice names a zeppelin.")
    until(lambda: read(node, "work.ls", text="zeppelin")["items"], 45)
    assert tab.go("/work?text=zeppelin").locator("mark").inner_text() == "zeppelin"
    tab.page.keyboard.press("/")
    tab.page.keyboard.type("zeppelin")
    shows(tab.page.get_by_role("dialog"), "The invoice names a zeppelin.")
    tab.shot("search-passage")


def test_a_file_of_a_new_item_is_among_its_artifacts(node, tab):
    button(tab.go("/work"), "New item").click()
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_label("Title").fill("With a file")
    forms.a_file(dialog, "x")
    until(lambda: "a.csv" in dialog.get_by_label("Description").input_value(), 45)
    button(dialog, "File it").click()
    shows(tab.page.locator(".related"), "a.csv")


def test_a_merged_edit_is_no_failure(node, tab):
    page = write(node, "page.new", space="eng", title="Both", body="a\nb\nc")["id"]
    main = tab.go(f"/pages/{page}?tab=edit")
    main.get_by_label("Text", exact=True).fill("A\nb\nc")
    version = read(node, "page.show", page=page)["version"]
    write(node, "page.set", page=page, body="a\nb\nC", if_match=version)
    button(main, "Save").click()
    until(lambda: read(node, "page.show", page=page)["body"] == "A\nb\nC", 45)

    def refusals():
        (found,) = node.call("history.details", type="operator_acted")
        return [one["row"] for one in found["rows"] if one["event"].get("refusal")]

    assert [row["failed"] for row in until(refusals, 45) if "page.set" in row["summary"]] == [False]


def test_a_request_that_the_model_refuses_is_one_row_with_a_retry(open_tab):
    refused = ["Forbidden words"]

    def answer(asked):
        is_refused = any(words in str(asked.messages) for words in refused)
        return Failure(400, "the prompt is not allowed") if is_refused else "It works now."

    vendor = Vendor(answer)
    with vendor.serving(), site.running(ONE_AGENT.format(url=vendor.url)) as running:
        key = write(running, "work.new", title="Forbidden words", assignee="dev")["key"]
        tab = open_tab(running)
        thread = tab.go(f"/work/{key}").get_by_role("list", name="Thread")
        button(thread, "Retry").wait_for()
        shows(thread, "3 tries")
        tab.shot("refused-request")
        assert thread.locator(".turn-entry").count() == 1
        assert thread.inner_text().count("the prompt is not allowed") == 1
        refused.clear()
        button(thread, "Retry").click()
        shows(thread, "It works now.")


@pytest.mark.certifies(3380)
def test_a_conversation_is_erased_after_its_page_has_shown_what_stays(open_tab):
    with shop.running({"dev": {}}) as running:
        filing = shop.call("work_create", title="Refund")
        text = f"{running.task(filing, 'Your card 4111 is refunded.')} My card is 4111."
        Client(running.data).request("dev", text, conversation="ada")
        tab = open_tab(running)
        main, dialog = tab.go("/conversations/chat:ada"), tab.page.get_by_role("dialog")
        shows(main, "My card is 4111")
        button(main, "Erase this chat").click()
        shows(dialog, "This erases the whole chat: 1 message")
        dialog.get_by_role("link", name="ENG-1 Refund").wait_for()
        tab.shot("erase")
        assert Client(running.data).history("dev", "ada").exchanges
        button(dialog, "Erase").click()
        dialog.wait_for(state="detached")
        until(lambda: "4111" not in main.inner_text(), 45)
        assert Client(running.data).history("dev", "ada").exchanges == ()
        assert "4111" not in tab.go("/activity").inner_text()


def test_a_first_budget_leaves_the_days_spend_as_it_is(open_tab):
    with shop.running({"dev": {"repo": "none"}}, price={"input": 3000, "output": 15}) as running:
        running.after(running.file("dev", "Done."))
        tab = open_tab(running)
        card = tab.go("/team").locator(".member", has_text="Dev")
        spent = card.get_by_text(re.compile(r"^Today: \$[1-9][\d.]*$")).inner_text()
        dialog = tab.page.get_by_role("dialog")
        tab.go("/seats/dev?edit=budget")
        dialog.get_by_label("Per day").fill("900 USD")
        for name in forms.APPLY:
            button(dialog, name).click()
        dialog.wait_for(state="detached")
        tab.go("/team")
        shows(card, "left of $900.00 today")
        shows(card, spent)
        tab.shot("team-budget")
