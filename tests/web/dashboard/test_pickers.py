"""Pickers, filters and links hit what was meant."""

import pytest

from tests.end_to_end.harness import until
from tests.web.dashboard import form_companies
from tests.web.dashboard.browser import PHONE
from tests.web.dashboard.test_work_pages import button, cards, link, shows, titled
from tests.web.dashboard.work_company import read, write

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def node(browser):
    with form_companies.studio() as running:
        for number in range(1, 15):
            write(running, "work.new", project="ENG", title=f"Step {number}", labels=["build"])
        yield running


@pytest.fixture
def tab(open_tab, node):
    return open_tab(node)


def enter(tab, label, text):
    """Enter comes before the node has answered."""
    tab.page.get_by_role("button", name=f"{label}:").click()
    tab.page.get_by_role("combobox", name=label).fill(text)
    tab.page.keyboard.press("Enter")
    tab.page.locator(".picker").wait_for(state="detached")


@pytest.mark.certifies(2806)
def test_enter_takes_the_exact_match_and_removes_nothing(node, tab):
    def item():
        return read(node, "work.show", key="ENG-2")

    tab.go("/work/ENG-2")
    enter(tab, "Blocked by", "ENG-1")
    assert until(lambda: item()["waits_for"], 45) == ["ENG-1"]
    for label in ("build", "ui"):
        enter(tab, "Labels", label)
    until(lambda: "ui" in item()["labels"], 45)
    assert item()["labels"] == ["build", "ui"]
    goal = write(node, "work.new", project="ENG", title="Zeppelin launch")["key"]
    enter(tab, "Part of", "zepp")
    assert until(lambda: item()["parent"], 45)["key"] == goal
    tab.check()


@pytest.mark.certifies(2806)
def test_a_filter_knows_names_and_the_unassigned(node, tab):
    key = write(node, "work.new", project="ENG", title="Mine", assignee="kim")["key"]
    tab.go("/work")
    enter(tab, "Assignee", "Unassigned")
    tab.page.wait_for_url("**unassigned=true*")
    tab.settled().get_by_text("Step 1").first.wait_for()
    assert key not in cards(tab)
    for route in ("/turns", "/events", "/asks"):
        tab.go(route)
        enter(tab, "Agent", "Build")
        tab.page.wait_for_url("**seat=builder*")


def test_a_filter_of_a_table_exports_the_same_rows_in_the_page_and_the_command(node, tab):
    columns = {"City": "text", "score": "integer", "active": "boolean"}
    columns |= {f"note {number}": "text" for number in range(6)}
    cells = [("Oslo", 9, True), ("Oslo", 3, True), ("Rome", 9, False)] * 20
    ops = [{"append": dict(zip(columns, row, strict=False))} for row in cells]
    write(node, "data.put", store="leads", columns=columns, ops=ops)
    where = "City=Oslo; score>=9; active=Yes"
    main = tab.go("/data/leads")
    tab.shot("table")
    main.get_by_label("Filter", exact=True).fill(where)
    shows(main, "20 of 60 rows")
    with tab.page.expect_download() as download:
        button(main, "Export").click()
    saved = download.value.path().read_text(encoding="utf-8-sig").splitlines()
    assert len(saved) == 21
    assert saved == node.text("data", "export", "leads", "-w", where).splitlines()


def test_links_reach_odd_titles_and_a_version_is_restored(node, open_tab):
    titles = ("Issue #12", "This | that", "List [old]")
    for title in titles:
        write(node, "page.new", space="eng", title=title, body="## Head ##\none  \ntwo\n1. First")
    body = " ".join(f"[[{title}]]" for title in titles)
    index = write(node, "page.new", space="eng", title="Index", body=body)["id"]
    tab = open_tab(node, viewport=PHONE)
    for at, title in enumerate(titles):
        tab.go(f"/pages/{index}").locator("article a").nth(at).click()
        text = titled(tab, title).locator("article")
        assert (text.locator("h2").inner_text(), text.locator("br").count()) == ("Head", 1)
        assert text.locator("ol").evaluate("(list) => list.start") == 1

    write(node, "page.set", page="eng/Issue #12", title="Solved")
    write(node, "page.set", page=index, title="Contents", body="Nothing", if_match=1)
    link(tab.go(f"/pages/{index}?version=1"), "Issue #12").click()
    titled(tab, "Solved")
    main = tab.go(f"/pages/{index}?tab=revisions")
    shows(main, "eng/Index → eng/Contents")
    tab.shot("revisions-renamed")
    button(main, "Restore version 1").click()
    button(tab.page.get_by_role("dialog"), "Restore").click()
    until(lambda: read(node, "page.show", page=index)["body"] == body, 45)


def test_back_keeps_the_loaded_rows_and_the_place(node, tab):
    for number in range(30):
        write(node, "work.new", project="ENG", title=f"Later {number}", state="done")
    main = tab.go("/work")
    main.get_by_role("button", name="more").first.click()
    last = main.get_by_role("link", name="Later 0")
    last.scroll_into_view_if_needed()
    place = last.bounding_box()["y"]
    last.click()
    titled(tab, "Later 0")
    tab.page.go_back()
    until(lambda: abs(last.bounding_box()["y"] - place) < 2, 20)
