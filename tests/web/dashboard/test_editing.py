"""Moving cards, fields in place, drafts, the search box and the editor of pages, in Chromium."""

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.test_work_pages import button, link, new_item, pick, search, shows, titled
from tests.web.dashboard.work_company import COMPANY, read, write

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def node(browser):
    with site.running(COMPANY) as running:
        yield running


def becomes(node, key, **fields):
    def has():
        item = read(node, "work.show", key=key)
        return all(item[name] == value for name, value in fields.items())

    until(has, 30, why=f"{key} has {fields}")


def test_a_card_moves_by_drag_and_by_keyboard(open_tab, node):
    key, other = (new_item(node, title, labels=["move"]) for title in ("Move me", "Stay"))
    tab = open_tab(node)
    main, keys = tab.go("/work?label=move"), tab.page.keyboard
    main.locator(".item-card", has_text="Move me").drag_to(main.locator(".column.doing"))
    becomes(node, key, state="doing")
    main.locator(f"[data-key={other}]").focus()
    for pressed in ("ArrowRight", "Shift+ArrowRight", "Shift+ArrowRight"):
        keys.press(pressed)
    becomes(node, key, state="done")
    tab.page.wait_for_selector(f".column.done [data-key={key}]:focus")
    assert read(node, "work.show", key=other)["state"] == "todo"

    refusal = {"error": "conflict", "message": "not today"}
    tab.page.route(f"**/work/{key}", lambda route: route.fulfill(status=409, json=refusal))
    keys.press("Shift+ArrowLeft")
    shows(tab.page, f"{key} was not moved: not today")
    tab.page.wait_for_selector(f".column.done [data-key={key}]")
    tab.check()


def test_every_field_is_changed_in_place(open_tab, node, axe):
    key, blocker = new_item(node, "Old title"), new_item(node, "First this")
    tab = open_tab(node)
    main = tab.go(f"/work/{key}")
    button(main, "Old title").click()
    main.get_by_label("Title").fill("New title")
    tab.page.keyboard.press("Enter")
    titled(tab, "New title")
    button(main, "Add a description…").click()
    main.get_by_label("Description").fill("Some **text**")
    button(main, "Preview").click()
    shows(main.locator(".editor strong"), "text")
    button(main, "Save").click()
    becomes(node, key, body="Some **text**")
    for label, option in (
        ("Priority", "Urgent"),
        ("Assignee", "Boss"),
        ("Labels", "web"),
        ("Followers", "Reviewer"),
        ("Blocked by", blocker),
        ("Part of", blocker),
        ("References", "https://example.com/7"),
    ):
        pick(main, label, option)
    main.get_by_role("button", name="Due:").click()
    main.get_by_label("Date").fill("2099-03-02")
    button(main, "Save").click()
    shows(main, "Due 2 Mar 2099")
    fields = {"priority": "urgent", "assignee": "boss", "labels": ["web"], "waits_for": [blocker]}
    becomes(node, key, **fields, references=["https://example.com/7"])
    item = read(node, "work.show", key=key)
    assert item["parent"]["key"] == blocker and "qa" in item["followers"]
    main.get_by_role("button", name="State:").click()
    assert tab.violations(axe) == []
    tab.page.keyboard.press("Escape")
    pick(main, "Labels", "web")
    pick(main, "Assignee", "Unassigned")
    pick(main, "Project", "OPS")
    tab.page.wait_for_url("**/work/OPS-*")
    becomes(node, key, labels=[], assignee=None, project="OPS")


def test_a_title_that_changed_meanwhile_is_not_replaced_unseen(open_tab, node):
    key, tab = new_item(node, "One"), open_tab(node)
    main = tab.go(f"/work/{key}")
    button(main, "One").click()
    main.get_by_label("Title").fill("Mine")
    write(node, "work.set", key=key, title="Theirs")
    tab.page.keyboard.press("Enter")
    shows(main.get_by_role("radiogroup", name="Title"), "Theirs")
    assert read(node, "work.show", key=key)["title"] == "Theirs"
    main.get_by_label("Keep mine").check()
    button(main, "Save").click()
    becomes(node, key, title="Mine")


def test_drafts_survive_escape_and_a_reload_but_not_the_logout(open_tab, node):
    tab = open_tab(node)
    page, title = tab.page, tab.page.get_by_role("dialog").get_by_label("Title")

    def open_form(route):
        tab.go(route)
        button(page, "File an item").wait_for()
        page.keyboard.press("c")

    open_form("/spend")
    page.keyboard.type("Call Kim")
    pick(page.get_by_role("dialog"), "Priority", "High")
    page.keyboard.press("Escape")
    open_form("/chat")
    assert title.input_value() == "Call Kim"
    page.keyboard.press("Control+Enter")
    main = titled(tab, "Call Kim")
    shows(main.locator(".aside"), "High")
    main.get_by_label("New comment").press_sequentially("c is a letter here")
    page.reload()
    assert main.get_by_label("New comment").input_value() == "c is a letter here"
    open_form("/")
    assert title.input_value() == ""
    page.keyboard.press("Escape")
    button(page, "Log out").click()
    shows(page.get_by_role("dialog"), "c is a letter here")
    button(page.get_by_role("dialog"), "Log out").click()
    until(lambda: "a letter here" not in page.evaluate("JSON.stringify(localStorage)"), 30)


def test_one_box_finds_items_pages_agents_and_the_start_of_an_id(open_tab, node, axe):
    new_item(node, "Revise the pricing")
    write(node, "page.new", space="eng", title="Plans", body="Our pricing has three plans.")
    node.call("send", handle="ops", text="Hello")
    (turn,) = until(lambda: node.call("history.turns", seat="ops")[0]["rows"], 60)
    tab = open_tab(node)
    tab.go("/work")
    found = search(tab, "pricing")
    for text in ("Revise the pricing", "Plans"):
        found.get_by_role("option", name=text).wait_for()
    assert tab.violations(axe) == []
    tab.page.keyboard.press("Escape")
    for text, route in (("develo", "seats/dev"), (turn["id"][5:13], f"turns/{turn['id']}")):
        search(tab, text)
        tab.page.keyboard.press("Enter")
        tab.page.wait_for_url(f"**/#/{route}")
    shows(search(tab, '"(* AND'), "Nothing matches")


@pytest.mark.certifies(445)
def test_a_page_is_written_edited_and_merged(open_tab, node, axe):
    tab = open_tab(node)
    main = tab.go("/pages?space=ops")
    text = main.get_by_label("Text", exact=True)

    def stored():
        return read(node, "page.show", page="ops/Rota")

    def edit(mine, theirs):
        link(titled(tab, "Rota"), "Edit").click()
        text.fill(mine)
        write(node, "page.set", page="ops/Rota", body=theirs, if_match=stored()["version"])
        tab.page.reload()  # the draft remembers the version that it began from
        button(main, "Save").click()

    link(main, "New page").click()
    main.get_by_label("Title").fill("Rota")
    text.fill("Monday\n\nTuesday\n\nFriday")
    button(main, "Save").click()
    edit("Sunday\n\nTuesday\n\nFriday", "Monday\n\nTuesday\n\nSaturday")
    shows(tab.page, "together with the changes made meanwhile")
    assert stored()["body"].split() == ["Sunday", "Tuesday", "Saturday"]

    edit("Sunday\n\nMine\n\nSaturday", "Today\n\nTheirs\n\nSaturday")
    shows(main.get_by_role("alert"), "Not saved yet")
    assert "Mine" not in stored()["body"]
    main.get_by_label("Keep mine").check()
    tab.shot("page-merge")
    assert tab.violations(axe) == []
    button(main, "Save").click()
    link(titled(tab, "Rota"), "Edit").click()
    main.get_by_label("Title").fill("Shifts")
    write(node, "page.set", page="ops/Rota", title="Duty")
    button(main, "Save").click()
    main.get_by_label("Keep that of").check()
    button(main, "Save").click()
    button(titled(tab, "Duty"), "Move to the trash").click()
    button(main, "Restore").click()
    link(main, "Edit").wait_for()
    assert read(node, "page.show", page="ops/Duty")["body"].split() == ["Today", "Mine", "Saturday"]
