"""The frame, and the pages that show the present: in Chromium, against real nodes."""

import json
import signal
import socket
import sys

import pytest

from tests.end_to_end.commands import nats_server
from tests.end_to_end.harness import until
from tests.web.dashboard import site
from tests.web.dashboard.browser import HOSTILE, Tab

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

HANDLER = """
import json, sys, time
text = json.load(sys.stdin)["events"][0]["body"]
if text.startswith("fail"):
    sys.exit(text)
time.sleep(600 if text == "sleep" else 0)
"""

TROUBLED = f"""
name: Troubled Works
handler: {{command: {json.dumps([sys.executable, "-c", HANDLER])}, timeout_s: 900}}
retry: {{attempts: 1}}
units:
  - name: Studio
    lead: boss
    roles:
      - {{name: Boss, handle: boss, kind: human}}
      - {{name: Developer, handle: dev, goal: Turn issues into pull requests.}}
      - name: Reviewer
        handle: qa
        schedules: [{{name: sweep, cron: 0 9 1 1 *, text: Look for stale pull requests}}]
      - {{name: Operations, handle: ops}}
      - {{name: Writer, handle: writer}}
"""

NOTE = "Add a note to its current work"

PAGES = {
    "overview": "/overview",
    "seat": "/seats/dev",
    "seat-mail": "/seats/qa?tab=mail",
    "seat-asks": "/seats/dev?tab=asks",
    "seat-spend": "/seats/dev?tab=spend",
    "fleet": "/fleet",
    "alarms": "/alarms",
    "schedules": "/schedules",
    "dead-letters": "/dead-letters",
}


def fail(running, *texts):
    """Make a dead letter of each text, in dev's inbox."""
    count = len(running.call("dlq.list")) + len(texts)
    for text in texts:
        running.call("send", handle="dev", text=text)
    until(lambda: len(running.call("dlq.list")) == count, 60, why="the tasks are dead letters")


def acts_of(running):
    return running.call("events", type="operator_acted", last=100)


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def confirm(tab, name):
    button(tab.page.get_by_role("dialog"), name).click()
    tab.page.get_by_role("dialog").wait_for(state="detached")


@pytest.fixture(scope="module")
def troubled(browser):
    """Dead letters, an alarm, a schedule, and paused and held seats with mail."""
    with site.running(TROUBLED) as running:
        fail(running, "fail: the build timed out", "fail: the build timed out", "fail: no branch")
        running.call("seat.pause", handle="qa")
        running.call("seat.pause", handle="writer")
        running.call("seat.hold", handle="ops", reason="deploy")
        running.call("send", handle="qa", text="Please review #13")
        until(lambda: running.call("alarms"), 60, why="the dead letters raise an alarm")
        yield running


@pytest.fixture
def own(browser):
    """A node that the test may change."""
    with site.running(TROUBLED) as running:
        yield running


def tour(tab, name, expected, pages=PAGES):
    """Visit each page, wait for its expected text and check it in each look."""
    for page, route in pages.items():
        main = tab.go(route)
        main.get_by_text(expected[page]).locator("visible=true").first.wait_for()
        assert main.locator(".failure").all_inner_texts() == [], page
        assert main.locator(".coverage").count() == 0, page
        tab.shot(f"{page}-{name}")


@pytest.mark.field("G8")
def test_each_page_shows_a_company_in_trouble(open_tab, troubled):
    expected = {
        "overview": "crewlet seat resume",
        "seat": "3 messages",
        "seat-mail": "Please review #13",
        "seat-asks": "has not asked",
        "seat-spend": "No model request",
        "fleet": "serving",
        "alarms": "Retry all 3",
        "schedules": "sweep",
        "dead-letters": "the build timed out",
    }
    tab = open_tab(troubled)
    tour(tab, "full", expected)
    causes = tab.go("/overview").locator(".cause")
    assert causes.locator("h3").all_inner_texts() == [
        "Held by an operator",
        "Paused by an operator",
    ]
    assert "2 seats, 1 message" in causes.last.inner_text()


def test_activity_names_a_colleague_once(open_tab, demo):
    def without_subjects(body):
        """A line names its sender only if it has no subject, and those of the demo have one."""
        for row in body.get("rows", ()):
            if "woken_by" in row:
                row["conversation"] = ""
        return body

    tab = open_tab(demo)
    tab.rewrite(without_subjects)
    main = tab.go("/activity")
    main.get_by_text("from Writer").first.wait_for()
    tab.shot("activity-demo")
    assert "Answer from Writer" in main.inner_text() and "a colleague from" not in main.inner_text()


def test_the_demo_shows_its_approval_asks_and_spend(open_tab, demo):
    pages = {
        "overview": "/overview",
        "seat": "/seats/qa",
        "seat-asks": "/seats/triage?tab=asks",
        "seat-spend": "/seats/qa?tab=spend",
    }
    expected = ("Waiting for a person", "wants to call", "Writer", "Day (UTC)")
    tour(open_tab(demo), "demo", dict(zip(pages, expected, strict=True)), pages)


def test_each_page_says_that_it_is_empty(open_tab, quiet):
    expected = {
        "overview": "No seat is held",
        "seat": "It has not worked yet",
        "seat-mail": "No message waits",
        "seat-asks": "has not asked",
        "seat-spend": "No model request",
        "fleet": "serving",
        "alarms": "No alarms",
        "schedules": "No schedules",
        "dead-letters": "No failed messages",
    }
    tab = open_tab(quiet)
    tour(tab, "empty", expected)
    assert "there is no seat" in tab.go("/seats/%E0%A4%A").inner_text()
    assert "No such page" in tab.go("/nowhere").inner_text()


@pytest.mark.certifies(440)
def test_hostile_text_in_every_field_stays_text(open_tab, troubled):
    tab = open_tab(troubled)
    tab.hostile()
    for page, route in {**PAGES, "letter": "/dead-letters?letter=1"}.items():
        assert "onerror" in tab.go(route).inner_text(), page
        tab.shot(f"{page}-hostile")


@pytest.mark.certifies(440)
def test_hostile_approvals_asks_and_spend_stay_text(open_tab, demo):
    tab = open_tab(demo)
    tab.hostile(keep=("state", "asker", "kind"))  # the pages select their rows by these
    parts = {"/overview": ".awaited", "/seats/triage?tab=asks": "td", "/seats/qa?tab=spend": "td"}
    for route, part in parts.items():
        tab.go(route).locator(part, has_text="onerror").first.wait_for()
        tab.check()


@pytest.mark.certifies(440)
def test_a_stored_hostile_task_stays_text(open_tab, own):
    fail(own, f"fail {HOSTILE}")
    tab = open_tab(own)
    tab.go("/dead-letters").get_by_role("table", name="Failed messages", exact=True).locator(
        "a"
    ).first.click()
    assert "<script class=planted>" in tab.page.locator("dialog pre").inner_text()
    tab.check()
    for route in ("/overview", "/seats/dev", "/alarms"):
        tab.go(route)
        tab.check()


@pytest.mark.certifies(440)
def test_only_http_urls_become_links(open_tab, quiet):
    urls = ["https://a.test/", "HTTP://a.test/", "javascript:1", " https://a.test", "data:,", "//a"]
    linked = open_tab(quiet).page.evaluate(
        """async (urls) => {
          const { Link } = await import("./static/components.js");
          return urls.map((url) => Link({ url }).type === "a");
        }""",
        urls,
    )
    assert linked == [True, True, False, False, False, False]


def test_screen_readers_find_no_violation(open_tab, troubled, demo, axe):
    found = []
    for running, routes in (
        (troubled, [*PAGES.values(), "/dead-letters?letter=1"]),
        (demo, ["/overview", "/seats/qa?tab=spend"]),
    ):
        tab = open_tab(running)
        for route in routes:
            tab.go(route)
            for scheme in ("light", "dark"):
                tab.scheme(scheme)
                found += [f"{route} {scheme} {one}" for one in tab.violations(axe)]
    button(tab.page, "Log out").click()
    tab.page.wait_for_selector(".gate")
    assert found + tab.violations(axe) == []


def test_a_link_logs_in_once_and_leaves_no_code_in_the_url(browser, quiet):
    link = quiet.link()
    first, second = Tab(browser, link), Tab(browser, link)
    assert "Nothing waits for you" in first.settled().inner_text()
    assert "code" not in first.page.url
    assert "expired or was already used" in second.page.inner_text("main")
    second.shot("logged-out")
    second.page.goto(quiet.link())  # changes only the fragment
    second.settled()
    button(first.page, "Log out").click()
    first.page.wait_for_selector(".gate")
    first.page.reload()
    assert "crewlet dashboard" in first.page.inner_text("main")
    first.close()
    second.close()


def test_a_viewer_sees_no_act(open_tab, troubled):
    viewer, operator = open_tab(troubled, "viewer"), open_tab(troubled)
    for route in ("/seats/ops", "/fleet", "/dead-letters"):
        assert operator.go(route).locator("button").count() > 0
        assert viewer.go(route).locator("button:not(.filters *), [type=checkbox]").count() == 0


def test_filters_live_in_the_url(open_tab, troubled):
    tab = open_tab(troubled)
    main = tab.go("/overview")
    main.locator(".tile", has_text="paused").click()
    main.get_by_label("Seat, unit or node").fill("writ")
    main.get_by_text("1 of 4 seats").wait_for()
    assert tab.page.url.endswith("#/overview?state=paused&seat=writ")
    tab.page.reload()
    assert tab.settled().locator(".seats tbody a").all_inner_texts() == ["Writer"]
    assert main.get_by_label("Seat, unit or node").input_value() == "writ"
    main.locator(".seat-map canvas").click(position={"x": 5, "y": 28})
    tab.page.wait_for_url("**/#/seats/dev")


def test_a_seat_is_paused_by_keyboard_and_held_told_and_sent_a_task(open_tab, own):
    tab = open_tab(own)
    main, keys = tab.go("/seats/dev"), tab.page.keyboard
    for key in ("Tab", "Enter", "Tab", "Enter"):  # skip the menu, and open the first act
        keys.press(key)
    tab.page.get_by_role("dialog", name="Pause Developer").wait_for()
    keys.press("Escape")
    tab.page.get_by_role("dialog").wait_for(state="detached")
    keys.press("Enter")
    tab.page.get_by_role("dialog").wait_for()
    for key in ("Tab", "Tab", "Tab", "Enter"):  # past the reason, the checkbox and Cancel
        keys.press(key)
    button(main, "Resume").click()
    button(main, "Pause").wait_for()
    own.call("seat.hold", handle="dev", reason="deploy")
    button(main, "Release deploy").click()
    button(main, "Send a message").click()
    main.get_by_role("textbox").fill("sleep")
    confirm(tab, "Send a message")
    main.locator(".summary").get_by_text("working").wait_for()
    button(main, NOTE).click()
    main.get_by_role("textbox").fill("Mind the tests")
    for _ in range(2):  # a refresh must not clear what was typed
        tab.page.wait_for_event("response", lambda response: response.url.endswith("/seats/dev"))
    assert main.get_by_role("textbox").input_value() == "Mind the tests"
    confirm(tab, "Add the note")
    verbs = ("seat.pause", "seat.resume", "seat.hold", "seat.release", "send", "seat.tell")
    until(lambda: all(f'"{verb}"' in json.dumps(acts_of(own)) for verb in verbs))
    button(main, NOTE).click()
    main.get_by_role("textbox").fill("Hello")
    own.call("seat.pause", handle="dev", stop_running=True)
    button(main, NOTE).wait_for(state="detached")
    button(tab.page.get_by_role("dialog"), "Add the note").click()
    assert "no running turn" in main.locator("dialog .failure").inner_text()
    tab.shot("seat-dialog")


def test_dead_letters_are_tried_replayed_and_dropped_by_group(open_tab, own):
    fail(own, "fail: timeout", "fail: timeout", "fail: no branch")
    own.call("seat.pause", handle="dev")
    tab = open_tab(own)
    main = tab.go("/dead-letters")
    main.get_by_label("timeout").check()
    button(main, "Retry").click()
    tab.page.get_by_text("Each goes to its agent again").wait_for()
    tab.shot("dead-letters-dry-run")
    assert len(own.call("dlq.list")) == 3
    confirm(tab, "Retry 2")
    assert [row["text"] for row in own.call("inbox.peek", handle="dev")] == ["fail: timeout"] * 2
    main.get_by_role("heading", name="1 failed message").wait_for()
    button(main, "Select all").click()
    button(main, "Dismiss").click()
    confirm(tab, "Dismiss 1")
    main.get_by_text("No failed messages").wait_for()
    assert own.call("dlq.list") == []


def test_the_live_list_can_be_held_and_survives_a_restart(open_tab):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with site.running(site.QUIET, f"dashboard: {{port: {port}}}") as running:
        tab = open_tab(running)
        live = tab.go("/overview").locator(".live-list")
        button(live, "Hold").click()
        running.call("send", handle="dev", text="one")
        until(lambda: "Held: 0 " not in live.inner_text())
        assert "turn started" not in live.inner_text()
        button(live, "Follow").click()
        live.get_by_text("turn started").wait_for()
        running.stop()
        tab.page.get_by_text("connection to the node is lost").wait_for()
        running.start()
        running.call("seat.pause", handle="qa")
        tab.page.get_by_text("Paused by an operator").wait_for()
        assert tab.page.locator(".offline").count() == 0
        tab.check()


def test_a_fleet_moves_drains_and_names_a_silent_node(open_tab, tmp_path):
    def node(name):
        text = f"node: {{id: {name}}}\nstream: {{type: nats, url: '{url}'}}\n"
        return site.running(site.QUIET, text + "lease: {ttl_s: 240}\n")

    with nats_server(tmp_path / "server") as url, node("near") as near, node("far") as far:
        until(lambda: [row["seats"] for row in near.call("node.ls")] == [1, 1], 60)
        tab = open_tab(near)
        main = tab.go("/fleet")
        for name in ("near", "far"):
            row = main.get_by_role("row", name=name)
            assert "iB of " in row.locator("[data-label='Disk free']").inner_text()
            assert row.locator("[data-label='Last heard']").inner_text().endswith(("now", " ago"))
        button(main, "Drain far").click()
        confirm(tab, "Drain")
        main.get_by_text("drained").wait_for()
        button(main, "Undrain far").click()
        until(lambda: [row["seats"] for row in near.call("node.ls")] == [1, 1], 60)
        before = near.call("seat.show", handle="dev")[0]["owner"]
        button(tab.go("/seats/dev"), "Move").click()
        confirm(tab, "Move")
        until(lambda: near.call("seat.show", handle="dev")[0]["owner"] not in ("", before), 60)
        far.process.send_signal(signal.SIGSTOP)
        try:
            for page in ("overview", "seat", "fleet", "alarms", "schedules", "dead-letters"):
                main = tab.go(PAGES[page])
                assert "far" in main.locator(".coverage.partial").first.inner_text(), page
                tab.shot(f"{page}-silent")
        finally:
            far.process.send_signal(signal.SIGCONT)
