"""The board, an item, pages and replication: in Chromium, against real nodes."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from crewlet.storage.statelog.refusals import ReadRefused
from crewlet.storage.statelog.surfaces import LAG_UNKNOWN
from tests.web.dashboard import site
from tests.web.dashboard.browser import HOSTILE, forwarded
from tests.web.dashboard.work_company import COMPANY, fill, read, write

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def full(browser):
    """Tests only read this node."""
    with site.running(COMPANY) as running:
        fill(running)
        yield running


@pytest.fixture(scope="module")
def scratch(browser):
    """Tests add their own items and pages to this node."""
    with site.running(COMPANY) as running:
        yield running


def routes(running):
    page = read(running, "page.show", page="eng/Deploys")["id"]
    return {
        "board": "/work",
        "board-seats": "/work?tab=seats",
        "item": "/work/ENG-1",
        "spaces": "/pages",
        "search": "/pages?text=deploy",
        "page": f"/pages/{page}",
        "revisions": f"/pages/{page}?tab=revisions",
        "diff": f"/pages/{page}?tab=diff",
        "replication": "/replication",
    }


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def link(scope, name):
    return scope.get_by_role("link", name=name, exact=True)


def shows(scope, text):
    scope.get_by_text(text).first.wait_for()


def titled(tab, title):
    tab.page.get_by_role("heading", level=1, name=title).wait_for()
    return tab.settled()


def cards(tab):
    return sorted(tab.page.locator(".item-card .title .key").all_inner_texts())


def pick(scope, label, option):
    """Choose an option in the picker of a field."""
    scope.get_by_role("button", name=f"{label}:").click()
    scope.get_by_role("combobox", name=label).fill(option)
    scope.get_by_role("option", name=option).first.click()


def search(tab, text):
    tab.page.keyboard.press("/")
    tab.page.get_by_role("combobox", name="Search").fill(text)
    return tab.page.get_by_role("dialog")


def new_item(running, title, **fields):
    return write(running, "work.new", project="ENG", title=title, **fields)["key"]


def as_in_a_fleet(tab):
    def answer(route):
        (status,) = forwarded(route).json()["rows"]
        route.fulfill(json={"rows": [{**status, "fleet": True}]})

    tab.page.route(re.compile(r"\d/status\b"), answer)
    tab.page.reload()
    tab.page.locator(".menu a", has_text="Fleet").wait_for(state="attached")
    return tab


def test_a_single_node_shows_nothing_of_fleets(open_tab, full):
    tab = open_tab(full)
    tab.page.locator(".menu a", has_text="Board").wait_for()
    main = tab.go("/work")
    shows(main, "Sign-up is blank")
    assert "Up to date" not in main.inner_text()
    assert tab.page.locator(".menu a", has_text=re.compile("Fleet|Replication")).count() == 0


def test_every_page_says_how_it_was_served(open_tab, full):
    tab = as_in_a_fleet(open_tab(full))
    for name, route in routes(full).items():
        main = tab.go(route)
        if name != "replication":
            assert "Served at" not in main.inner_text(), name
            main.get_by_text("Up to date").click()
        text = main.inner_text()
        assert "Served at stale" in text, name
        assert re.search(r"CREWLET_(TRACKER|PAGES)_LOG@1:\d+", text), name
        tab.shot(name)
    assert text.count("of 1 GiB") == 2


def test_screen_readers_find_no_violation(open_tab, full, axe):
    tab, found = open_tab(full), []
    for route in routes(full).values():
        tab.go(route)
        for scheme in ("light", "dark"):
            tab.scheme(scheme)
            found += [f"{route} {scheme} {one}" for one in tab.violations(axe)]
    for route, name in (("/work", "New item"), ("/work/ENG-1", "Answer #1")):
        button(tab.go(route), name).click()
        tab.shot(f"dialog-{name.split()[0].lower()}")
        found += tab.violations(axe)
    assert found == []


def test_the_board_has_columns_flags_and_filters(open_tab, full):
    tab = open_tab(full)
    main = tab.go("/work")
    assert "Waits for ENG-1" in main.get_by_role("region", name="To do").inner_text()
    assert "Question to Boss" in main.get_by_role("region", name="Doing").inner_text()
    assert "Rename the plans" in main.get_by_role("region", name="Done").inner_text()
    for query, keys in {
        "project=OPS": ["OPS-1"],
        "assignee=qa": ["ENG-2", "ENG-4"],
        "label=web": ["ENG-1", "ENG-3"],
        "blocked=true": ["ENG-2"],
        "text=certificate": ["OPS-1"],
        "label=none": [],
    }.items():
        tab.go(f"/work?{query}")
        assert cards(tab) == keys, query
    tab.go("/work?tab=seats").get_by_role("row", name="boss").get_by_role("link", name="1").click()
    main.locator(".item-card").wait_for()
    assert cards(tab) == ["ENG-1"]


def test_an_item_and_its_turns_link_to_each_other(open_tab, full):
    tab = open_tab(full)
    link(tab.page, "Board").first.wait_for()
    search(tab, "eng-1")
    tab.page.keyboard.press("Enter")
    main = titled(tab, "ENG-1: Sign-up")
    for text in ("Release 1.2", "Add a test for narrow screens", "filed it", "asks Boss"):
        assert text in main.inner_text()
    for nth in (0, 1):  # one turn was woken by the item, and the other only commented on it
        titled(tab, "ENG-1: Sign-up").get_by_title("Open the turn").nth(nth).click()
        titled(tab, "Turn").locator(".facts").get_by_role("link", name="ENG-1 Sign-up").click()
    titled(tab, "ENG-1: Sign-up").get_by_role("link", name=re.compile(r"^\d+ turn")).click()
    titled(tab, "ENG-1 Sign-up").locator(".facts").get_by_role("link", name="ENG-1 Sign-up").click()
    link(titled(tab, "ENG-1: Sign-up"), "how to roll back").click()
    titled(tab, "Deploys")
    tab.page.wait_for_selector("[data-section=roll-back]:focus")


def test_pages_have_a_tree_links_revisions_and_diffs(open_tab, full):
    tab = open_tab(full)
    main = tab.go("/pages?space=eng")
    assert main.locator(".step a").all_inner_texts() == ["Handbook", "Deploys", "Writing"]
    button(main, "Pages below Handbook").click()
    link(main, "Deploys").wait_for(state="detached")
    main.get_by_role("searchbox").fill("canary")
    shows(main.locator("mark"), "Canary")
    link(main, "eng/Deploys").click()
    text = titled(tab, "Deploys").locator(".markdown")
    assert text.locator("a").all_inner_texts() == ["Style", "ops/On call", "the end", "ENG-2"]
    assert text.locator("li li").count() == 2
    assert text.locator("td").all_inner_texts() == ["Canary", "10", "All", "30"]
    assert "Missing (no such page)" in text.inner_text()
    link(text, "Style").click()
    link(titled(tab, "Writing"), "eng/Deploys").click()
    link(titled(tab, "Deploys"), "Revisions").click()
    row = main.get_by_role("row", name="Fridays are fine")
    assert link(row, "a turn").get_attribute("href").startswith("#/turns/")
    link(row, "Changes of version 2").click()
    assert main.locator(".diff del").inner_text() == "-> Never on a Friday."
    assert main.locator(".diff ins").inner_text() == "+> Never after 16:00."
    link(main, "Revisions").click()
    link(main, "Version 1").click()
    shows(main, "This is version 1 of 2")
    shows(main.locator("blockquote"), "Never on a Friday")


def test_the_reader_chooses_the_level(open_tab, full):
    tab = as_in_a_fleet(open_tab(full, "viewer"))
    main = tab.go("/work")
    main.locator(".served summary").click()
    for level in ("linearizable", "consistent_prefix", "session"):
        main.get_by_label("Read level").select_option(level)
        shows(main, f"Served at {level}")
        assert ("Age unknown" in main.inner_text()) == (level == "consistent_prefix")
    tab.go("/pages").locator(".served summary").click()
    assert "Served at session" in main.inner_text()
    main.get_by_label("Read level").select_option("linearizable")
    tab.go("/pages?text=deploy").locator(".served summary").click()
    assert "Served at stale, not linearizable" in main.inner_text()


def test_a_viewer_has_no_way_to_write(open_tab, full):
    tab = open_tab(full, "viewer")
    for route in ("/work", "/work/ENG-1"):
        main = tab.go(route)
        shows(main, "Sign-up is blank")
        assert main.locator("button:not(.filters *), textarea, [draggable=true]").count() == 0
        tab.page.keyboard.press("c")
    for route in (routes(full)["page"] + "?tab=edit", "/pages?tab=new"):
        assert tab.go(route).locator("textarea, .button").count() == 0
    assert tab.page.get_by_role("dialog").count() == 0


def test_a_company_without_the_domains_is_told_how_to_turn_them_on(open_tab, quiet, full):
    tab = open_tab(quiet)
    for route, line in (
        ("/work", "project: ENG"),
        ("/work/ENG-1", "project: ENG"),
        ("/pages", "space: handbook"),
        ("/replication", "project: ENG"),
    ):
        assert line in tab.go(route).inner_text()
    tab.shot("domains-off")
    assert "Nothing has this id" in tab.go("/find?id=ENG-1").inner_text()
    with_domains = as_in_a_fleet(open_tab(full))
    for name in ("Board", "Pages", "Replication"):
        with_domains.page.locator(".menu a", has_text=name).wait_for(state="attached")
        assert tab.page.locator(".menu a", has_text=name).count() == 0


def test_refusals_and_gaps_are_shown(open_tab, full):
    tab, refusal = open_tab(full), ReadRefused("no_quorum", "1 of 3 servers answered").as_json()
    main = tab.go("/work")
    reads = re.compile(r"\d/(work|pages)\b")
    body = {**refusal, "error": refusal["refused"]}
    tab.page.route(reads, lambda route: route.fulfill(status=503, json=body))
    shows(main.get_by_role("alert"), "What follows was read at")
    assert "Not up to date" in main.inner_text()
    tab.shot("refused")
    for route in list(routes(full).values())[:-1]:
        alert = tab.go(route).get_by_role("alert").inner_text()
        assert all(text in alert for text in ("no_quorum", refusal["hint"], refusal["detail"]))
        assert "Up to date" not in main.inner_text()
    tab.page.unroute(reads)
    main.get_by_text("Not up to date").wait_for(state="detached")

    def with_gaps(answer):
        if "position" in answer:
            gap = {"records": 2, "scope": ["ENG"]}
            return {**answer, "complete": False, "incomplete": gap, "lag": {"records": 7}}
        for log in (row for row in answer.get("rows", ()) if "floor" in row):
            log |= {"level": "consistent_prefix", "note": LAG_UNKNOWN, "held_by": "node far"}
            log["nodes"].append({**log["nodes"][0], "node": "far", "state": "silent", "lag": None})
        return answer

    tab.rewrite(with_gaps)
    text = tab.go("/work?label=none").inner_text()
    for part in ("2 records about ENG", "7 changes behind", "No items in what could be read"):
        assert part in text
    text = tab.go("/replication").inner_text()
    for part in (LAG_UNKNOWN, "crewlet retention evict far", "what that node has not applied"):
        assert part in text
    tab.shot("replication-unknown")


def test_hostile_text_in_every_field_stays_text(open_tab, full):
    tab = open_tab(full)
    tab.hostile(keep=("id", "parent", "next"))
    for name, route in routes(full).items():
        assert "<script" in tab.go(route).inner_text() or name == "diff"
        tab.shot(f"hostile-{name}")


def test_empty_pages_say_how_to_begin(open_tab, scratch):
    tab = open_tab(scratch)
    assert "No pages yet" in tab.go("/pages?space=ops").inner_text()
    assert "No items match" in tab.go("/work?project=OPS").inner_text()
    tab.shot("board-empty")
    for route in ("/work/OPS-9", "/work/no-key", "/pages/none"):
        assert tab.go(route).get_by_role("alert").count() == 1
        tab.check()


def test_markdown_runs_and_loads_nothing(open_tab, scratch):
    body = "\n\n".join(
        (
            HOSTILE,
            "[a](javascript:window.planted=1) [b](JaVaScRiPt:x) [c](data:text/html,x) [d](//x)",
            "![logo](https://example.com/logo.png) <javascript:x> [[javascript:x]] snake_case_name",
            *(mark * 5000 for mark in ("[", "**a ", "`", "[a](", "_a ", "|", "[[")),
        )
    )
    page = write(scratch, "page.new", space="eng", title="<b class=planted>", body=body)["id"]
    tab = open_tab(scratch)
    text = tab.go(f"/pages/{page}").locator(".markdown")
    assert text.locator("img").count() == 0
    assert text.locator("a").all_inner_texts() == ["Image: logo"]
    assert "snake_case_name" in text.inner_text()
    tab.check()
    assert "<script" in tab.go(f"/pages/{page}?tab=diff").locator(".diff").inner_text()
    tab.check()


def test_markdown_hides_no_words(open_tab, scratch):
    texts = (
        "[tests]: WORD",
        "- [ENG-1]: WORD",
        '[x]: # "WORD"',
        '[a](https://example.com "WORD")',
        "| Check | Result |\n|---|---|\n| `ls | wc` | WORD |",
        "> a | b\n> -|-\n> c | d \\| e | WORD",
        "```Error: WORD\n```",
    )
    page = write(scratch, "page.new", space="eng", title="Results", body="\n\n".join(texts))["id"]
    text = open_tab(scratch).go(f"/pages/{page}").locator(".markdown")
    assert text.inner_text().count("WORD") == len(texts)
    assert text.locator("td").count() == 6


@pytest.mark.parametrize("mark", ["> ", "- "])
def test_markdown_that_is_nested_too_deep_stays_text(open_tab, scratch, mark):
    body = f"{mark * 5000}deep\n\nWORD {HOSTILE}"
    page = write(scratch, "page.new", space="eng", title=f"Deep {mark}text", body=body)["id"]
    tab = open_tab(scratch)
    assert tab.go(f"/pages/{page}").locator(".markdown").inner_text().strip() == body.strip()
    tab.check()


def test_an_operator_files_changes_and_answers(open_tab, scratch):
    tab = open_tab(scratch)
    dialog = tab.page.get_by_role("dialog")
    button(tab.go("/work"), "New item").click()
    dialog.get_by_label("Title").fill("Pay the invoice")
    pick(dialog, "Labels", "no,commas" * 20)
    button(dialog, "File it").click()
    shows(dialog.get_by_role("alert"), "label")
    pick(dialog, "Labels", "no,commas" * 20)  # a click removes it
    pick(dialog, "Assignee", "Developer")
    with tab.page.expect_request(re.compile(r"/work/ENG-\d+\?.*min_position=CREWLET_TRACKER")):
        button(dialog, "File it").click()
    main = titled(tab, "Pay the invoice")
    key = tab.page.url.rpartition("/")[2]

    write(scratch, "work.set", key=key, assignee="qa")
    pick(main, "State", "Review")
    shows(main, "moved it to Review")
    assert read(scratch, "work.show", key=key)["assignee"] == "qa"

    write(scratch, "work.comment", key=key, text="Today?", ask="boss", options=["yes", "no"])
    button(main, "Answer #1").click()
    dialog.get_by_label("yes").check()
    button(dialog, "Answer").click()
    shows(main, "Chose yes")
    assert read(scratch, "work.show", key=key)["questions"] == []
    tab.check()


def test_a_comment_whose_response_was_lost_is_added_once(open_tab, scratch):
    tab, key = open_tab(scratch), new_item(scratch, "Retry")
    main = tab.go(f"/work/{key}")

    def lose_the_response(route):
        assert forwarded(route).ok
        route.abort()

    tab.page.route("**/comments", lose_the_response, times=1)
    main.get_by_label("New comment").fill("Once")
    button(main, "Comment").click()
    shows(main.get_by_role("alert"), "takes effect once")
    button(main, "Comment").click()
    main.get_by_role("alert").wait_for(state="detached")
    tab.page.wait_for_selector("textarea:placeholder-shown")
    assert read(scratch, "work.show", key=key)["comment_count"] == 1
    main.get_by_label("New comment").fill("Once")
    button(main, "Comment").click()
    main.locator(".bubble").nth(1).wait_for()


def test_a_refresh_keeps_the_focus_and_typed_text(open_tab, scratch):
    tab, key = open_tab(scratch), new_item(scratch, "Focus", labels=["focus"])
    main = tab.go(f"/work/{key}")
    main.get_by_label("New comment").fill("Half a sen")
    write(scratch, "work.comment", key=key, text="Meanwhile?", ask="boss")
    shows(main, "Meanwhile?")
    tab.page.keyboard.type("tence")
    assert main.get_by_label("New comment").input_value() == "Half a sentence"
    tab.go("/work?label=focus").locator(".item-card .title").focus()
    write(scratch, "work.set", key=key, state="doing")
    tab.page.wait_for_selector(".column.doing .title:focus")


def test_thousands_of_items_and_long_threads_load_in_parts(open_tab, scratch):
    key = new_item(scratch, "Long thread")
    write(scratch, "work.comment", key=key, text="An old question?", ask="boss")
    for number in range(120):
        write(scratch, "work.comment", key=key, text=f"Remark {number}")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda n: new_item(scratch, f"Bulk {n}", state="done"), range(2000)))
    tab = open_tab(scratch)
    done = tab.go("/work").get_by_role("region", name="Done")
    assert done.locator(".item-card").count() == 10
    for count in range(110, 611, 100):  # beyond the 500 of one request
        button(done, "Show more: Done").click()
        done.locator(".item-card").nth(count - 1).wait_for()
    assert len(set(done.locator(".key").all_inner_texts())) == 610
    main = tab.go(f"/work/{key}")
    assert "An old question?" in main.locator(".waiting").inner_text()
    button(main, "Show earlier comments (21)").click()
    shows(main, "Remark 0")
    tab.check()


def test_a_link_to_a_markdown_file_leads_to_its_page(open_tab, scratch):
    write(scratch, "page.new", space="eng", title="Fire drill", body="## Exits")
    body = "[the drill](../guide/Fire%20drill.md#exits) [gone](gone.md) [odd](100%.md)"
    page = write(scratch, "page.new", space="eng", title="Safety", body=body)["id"]
    tab = open_tab(scratch)
    text = tab.go(f"/pages/{page}").locator(".markdown")
    assert text.inner_text() == "the drill [gone](gone.md) [odd](100%.md)"
    link(text, "the drill").click()
    titled(tab, "Fire drill")
