"""The pages of the history, approvals and asks, in Chromium against real nodes."""

import csv
import io
import json
import re
import signal
from urllib.parse import quote, urlsplit

import pytest

from crewlet.common.display_names import WORDS
from crewlet.web.api import static
from tests.end_to_end.commands import nats_server
from tests.end_to_end.harness import until
from tests.web.dashboard import busy_company, site
from tests.web.dashboard.browser import HOSTILE, PHONE
from tests.web.dashboard.busy_company import ROUNDS, asking
from tests.web.dashboard.test_work_pages import pick

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

LISTS = ("events", "turns", "conversations", "approvals", "asks")


@pytest.fixture(scope="module")
def busy(browser):
    with busy_company.running() as running:
        yield running


def history(running, name, **args):
    return running.call(f"history.{name}", **args)[0]


def routes_of(running, seat):
    """Return a route for each page, around the first turn of `seat` that has a conversation."""
    turns = history(running, "turns", seat=seat)["rows"]
    turn = [one for one in turns if one["conversation"]][-1]
    woke = history(running, "events", trace=turn["trace_id"], type="external_notification")
    return {
        **{name: f"/{name}" for name in LISTS},
        "event": f"/events/{woke['rows'][0]['id']}",
        "turn": f"/turns/{turn['id']}",
        "turn-answer": f"/turns/{turn['id']}?tab=answer",
        "turn-events": f"/turns/{turn['id']}/trace",
        "trace": f"/traces/{turn['trace_id']}",
        "conversation": f"/conversations/{quote(turn['conversation'], safe='')}",
        "ask": f"/asks?channel={running.call('channel.ls', all=True)[0]['channel']}",
        "find": "/find?id=nothing",
    }


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def steps(main):
    """Return the tree as (depth, kind, name)."""
    read = """(all) => all.map((step) => [
      Number(step.style.getPropertyValue("--depth")),
      step.querySelector(".kind").textContent, step.querySelector("b").textContent])"""
    return [tuple(step) for step in main.locator(".step").evaluate_all(read)]


def exported(tab, label):
    with tab.page.expect_download() as download:
        button(tab.page, f"Export as {label}").click()
    return download.value.suggested_filename, download.value.path().read_bytes().decode("utf-8-sig")


def test_every_page_shows_the_demo(open_tab, demo):
    tab = open_tab(demo)
    expected = {
        "events": "agent_turn_completed",
        "turns": "octo/site#12 on github",
        "conversations": "octo/site#13 on github",
        "approvals": '"number": 13',
        "asks": "Every page works on screens",
        "event": '"recipient_handle": "triage"',
        "turn": "The sign-up page is blank",
        "turn-answer": "asked writer",
        "turn-events": "agent_phase_completed",
        "trace": "Triage",
        "conversation": "Do our docs promise",
        "ask": "Every page works on screens",
        "find": "Nothing has this id",
    }
    for page, route in routes_of(demo, "triage").items():
        main = tab.go(route)
        main.get_by_text(expected[page]).first.wait_for()
        assert "node answered" not in main.inner_text(), page
        assert main.locator(".failure").count() == 0, page
        tab.shot(f"{page}-full")


def test_a_trace_is_a_tree_from_the_webhook_to_the_asked_seat(open_tab, demo):
    tab, routes = open_tab(demo), routes_of(demo, "triage")
    main = tab.go(routes["trace"])
    tree = steps(main)
    assert [step for step in tree if step[1] not in ("chat", "tool")] == [
        (0, "webhook", "github"),
        (1, "notification", "to triage"),
        (2, "turn", "triage"),
        (3, "ask", "writer"),
        (4, "turn", "writer"),
        (4, "turn", "triage"),
    ]
    turns = history(demo, "turns")["rows"]
    spent = [turn["spend"] for turn in turns if turn["trace_id"] in routes["trace"]]
    assert [step[1] for step in tree].count("chat") == sum(one["rounds"] for one in spent)
    assert [step[1] for step in tree].count("tool") == sum(one["tool_calls"] for one in spent)
    tokens = sum(one["input_tokens"] + one["output_tokens"] for one in spent)
    assert f"{tokens:,}" in main.locator(".facts").inner_text()
    button(main, "Parts of ask writer").focus()
    tab.page.keyboard.press("Enter")
    main.locator("[aria-expanded=false]").wait_for()
    assert (4, "turn", "writer") not in steps(main)
    tab.page.keyboard.press("Space")
    main.get_by_role("link", name="turn writer").press("Enter")
    main.get_by_role("heading", name="Turn of Writer").wait_for()
    main.get_by_role("link", name="Technical details").click()
    main.locator("tr.current").wait_for()
    assert (4, "turn", "triage") not in steps(tab.settled())
    assert main.locator("tr.current b").inner_text() == "writer"


def test_every_page_says_that_it_is_empty(open_tab, quiet):
    tab = open_tab(quiet)
    for route, text in {
        "/events?failed=true": "No events match",
        "/turns": "No turns yet",
        "/conversations": "No conversations yet",
        "/conversations/none": "No messages yet",
        "/spend": "Nothing was spent",
        "/approvals": "Nothing waits for a person",
        "/asks": "No asks",
        "/find": "enter the id",
    }.items():
        assert text in tab.go(route).inner_text()
        tab.shot(re.sub(r"\W+", "-", route[1:]) + "-empty")
    for route in ("/turns/x", "/traces/x", "/events/x", "/asks?channel=x", "/events?since=x"):
        assert tab.go(route).locator(".failure").count() == 1, route
        tab.check()


def test_every_page_names_a_node_that_is_stopped(open_tab, tmp_path):
    def node(name):
        text = f"node: {{id: {name}}}\nstream: {{type: nats, url: '{url}'}}\n"
        return site.running(site.QUIET, text + "lease: {ttl_s: 240}\n")

    with nats_server(tmp_path / "server") as url, node("near") as near, node("far") as far:
        until(lambda: len(history(near, "events")["coverage"]["nodes"]) == 2, 60)
        tab = open_tab(near)
        far.process.send_signal(signal.SIGSTOP)
        try:
            ones = ("turns/x", "traces/x", "events/x", "conversations/x", "find?id=x")
            for route in (*ones, *LISTS):
                main = tab.go(f"/{route}")
                assert "far" in main.locator(".coverage.partial").inner_text(), route
                assert not re.search(r"No .* yet|Nothing has", main.inner_text()), route
                tab.shot(re.sub(r"\W+", "-", route) + "-silent")
            tab.go("/events")
            assert exported(tab, "CSV")[0] == "crewlet-events-partial.csv"
        finally:
            far.process.send_signal(signal.SIGCONT)


@pytest.mark.certifies(440)
@pytest.mark.parametrize("structure", ["hostile", "kept"])
def test_hostile_text_in_every_field_stays_text(open_tab, demo, structure):
    # The ids stay, so that the reads that depend on an answer still find something.
    keep = ("trace_id", "turn_id", "handle", "run_id", "state", "seat", "channel", "channel_id")
    if structure == "kept":
        keep += ("type", "kind", "span_id", "parent_span_id", "id")
    tab = open_tab(demo, viewport=PHONE)
    tab.hostile(keep)
    for page, route in routes_of(demo, "triage").items():
        assert "onerror" in tab.go(route).inner_text() or page == "find", page

        tab.check()


@pytest.mark.certifies(440)
def test_stored_hostile_text_stays_text(open_tab, busy):
    tab = open_tab(busy)
    routes = {**routes_of(busy, "dev"), "find": f"/find?id={quote(HOSTILE)}"}
    for page, route in routes.items():
        text = tab.go(route).inner_text()
        assert "onerror" in text or page in ("events", "turns", "turn-events", "conversations"), (
            page
        )
        tab.shot(f"{page}-busy")
    links = {}
    for number in (1, 2):
        main = tab.go(f"/conversations/{quote(f'github:octo/site#{number}', safe='')}")
        source = main.locator(".outside .source")
        links[source.inner_text()] = source.locator("a").count()
    assert links == {"javascript:window.planted=1": 0, "https://example.test/2": 1}


def test_events_are_filtered_in_the_url_paged_and_zoomed(open_tab, busy):
    tab = open_tab(busy)
    main = tab.go("/events?seat=qa")
    total = len(history(busy, "events", seat="qa", limit=500)["rows"])
    assert total > 200
    main.get_by_text("The newest 100 events").wait_for()
    for loaded in range(200, total, 100):
        button(main, "Load older").click()
        main.get_by_text(f"The newest {loaded} events").wait_for()
    button(main, "Load older").click()
    main.get_by_text(f"{total} events", exact=True).wait_for()
    assert main.locator(".events tbody tr").count() < 40
    main.get_by_role("group", name="Events").press("End")
    main.locator(f"tr[aria-rowindex='{total + 1}']").wait_for()
    pick(main, "Agent", "dev")
    tab.page.wait_for_url("**seat=dev")
    main.get_by_label("Failed only").check()
    main.get_by_label("Type").fill("agent_turn_*")
    tab.page.wait_for_url("**type=*")
    tab.page.reload()
    assert tab.settled().locator("td.type").all_inner_texts() == ["agent_turn_completed"]
    main.get_by_role("heading", name=re.compile("^1 event in .*, 1 failed")).wait_for()
    main.locator(".u-over").hover()
    main.locator(".u-over").click()
    main.get_by_label("From").last.wait_for()
    assert re.search("since=.*until=", tab.page.url)
    tab.page.go_back()
    main.get_by_role("link", name="agent_turn_completed").click()
    assert '"outcome": "abandon"' in main.locator("pre").inner_text()
    assert "gave up" in tab.go("/turns?failed=true").inner_text()
    assert main.locator("tbody tr").count() == 1


def test_a_long_turn_has_only_its_visible_steps_in_the_document(open_tab, busy):
    [turn] = [one for one in history(busy, "turns")["rows"] if one["spend"]["rounds"] == ROUNDS]
    main = open_tab(busy).go(f"/turns/{turn['id']}/trace")
    assert int(main.locator(".tree table").get_attribute("aria-rowcount")) > 2 * ROUNDS
    assert len(steps(main)) < 40


@pytest.mark.certifies(440)
def test_an_export_has_every_row_of_the_search(open_tab, busy):
    tab = open_tab(busy)
    tab.go("/events?seat=qa")
    rows = history(busy, "events", seat="qa", limit=500)["rows"]
    name, text = exported(tab, "JSON lines")
    assert name == "crewlet-events.jsonl"
    assert [json.loads(line) for line in text.split("\n")[:-1]] == rows
    _, text = exported(tab, "CSV")
    assert [row["id"] for row in csv.DictReader(io.StringIO(text))] == [row["id"] for row in rows]


def module(browser, name, script, argument):
    """Run `script(exports, argument)` on one of the dashboard's files, without a node."""

    def serve(route):
        path = urlsplit(route.request.url).path[1:]
        if path == "words.json":
            route.fulfill(json=WORDS)
            return
        route.fulfill(**{"path": static.ROOT / path} if path else {"content_type": "text/html"})

    with browser.new_context() as context:
        context.route("**/*", serve)
        page = context.new_page()
        page.goto("http://localhost/")
        return page.evaluate(f"async (it) => ({script})(await import('/{name}'), it)", argument)


@pytest.mark.certifies(440)
def test_no_cell_of_a_csv_file_is_a_formula(browser):
    texts = ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", " =1", "\r=1", "a\n=1", "a;=1", 'a;"=1']
    texts += ['a",=1', "a\t+1", "\uff1d1", "\u200b=1", "\n\n=1", "plain, with a - dash"]
    rows = [{"summary": text, "conversation": text} for text in texts]
    written = module(browser, "pages/system/export.js", "(m, rows) => m.csv(rows)", rows)[1:]
    for delimiter in ",;\t":
        read = csv.reader(io.StringIO(written, newline=""), delimiter=delimiter)
        cells = [cell.lstrip(' \t\r\n"\u200b') for line in read for cell in line]
        assert [cell for cell in cells if cell.startswith((*"=+-@", "\uff1d"))] == [], delimiter
    read = csv.DictReader(io.StringIO(written, newline=""))
    assert [row["summary"].replace("'", "") for row in read] == texts


def test_spans_that_form_a_cycle_lose_no_step(browser):
    def event(span, parent):
        row = {"id": span, "at": "2026-01-01T00:00:00Z", "type": "task_assigned"}
        return {"row": {**row, "span_id": span, "parent_span_id": parent}, "event": None}

    script = "(m, rows) => m.lines(m.treeOf(rows)).map(({step}) => step.key).sort()"
    rows = [event("a", "b"), event("b", "a"), event("c", "c"), event("d", "missing")]
    assert module(browser, "pages/activity/steps.js", script, rows) == list("abcd")


def test_a_bare_id_opens_what_it_names(open_tab, demo):
    tab, routes = open_tab(demo), routes_of(demo, "triage")
    run = asking(demo)[0]["run_id"]
    wanted = {"triage": "/seats/triage", run: f"/approvals?run={run}"}
    wanted |= {
        re.split("[/=]", routes[p])[-1]: routes[p] for p in ("turn", "event", "trace", "ask")
    }
    wanted["github:octo/site#12"] = routes["conversation"]
    tab.settled()
    for name, route in wanted.items():
        tab.page.keyboard.press("/")
        tab.page.keyboard.insert_text(name)
        tab.page.keyboard.press("Enter")
        tab.page.wait_for_url(f"{tab.base}#{route}")
        tab.settled()
    tab.check()


def test_a_conversation_has_the_questions_of_its_turns_and_their_answers(open_tab, demo):
    main = open_tab(demo).go(routes_of(demo, "triage")["conversation"])
    main.get_by_text("Every page works on screens").wait_for()
    assert main.locator(".timeline b").all_inner_texts()[:2] == ["visitor", "Triage"]


def test_an_open_ask_says_why_it_has_no_answer(open_tab, busy):
    main = open_tab(busy).go("/asks?state=open")
    main.get_by_text("ops: paused").wait_for()


def test_screen_readers_find_no_violation(open_tab, demo, busy, axe):
    found = []
    for running, routes in (
        (demo, routes_of(demo, "triage").values()),
        (busy, ("/approvals", "/events?failed=true&node=node-0&last=custom", "/turns", "/asks")),
    ):
        tab = open_tab(running)
        for route in routes:
            tab.go(route)
            for scheme in ("light", "dark"):
                tab.scheme(scheme)
                found += [f"{route} {scheme} {one}" for one in tab.violations(axe)]
    assert found == []


def test_the_arguments_of_an_approval_are_shown_whole_and_exact(open_tab, demo):
    arguments = f'{{"a": "x\\u202e, {{y", "id": 12345678901234567891, "z": "{"z" * 300_000}end"}}'

    def longer(body):
        for row in body.get("rows", []):
            row.update({"arguments": arguments} if "arguments" in row else {})
        return body

    tab = open_tab(demo, "viewer")
    tab.rewrite(longer)
    main = tab.go("/approvals")
    shown = main.locator("pre").text_content()
    assert shown.replace(",\n  ", ", ").replace("\n  ", "").replace("\n", "") == arguments
    assert main.locator("button").count() == 0


def test_an_operator_approves_the_merge_of_the_demo_by_keyboard(open_tab):
    with site.running() as running:
        site.wait_for_the_demo(running)
        board = running.data / "demo-board.jsonl"
        tab = open_tab(running)
        main = tab.go("/approvals")
        button(main, "Approve").press("Enter")
        dialog = tab.page.get_by_role("dialog", name="Let Reviewer call board: merge once?")
        assert '"number": 13' in dialog.inner_text()
        tab.shot("approvals-dialog")
        assert "merge" not in board.read_text()
        for key in ("Tab", "Enter"):
            tab.page.keyboard.press(key)
        main.get_by_text("Nothing waits for a person").wait_for()
        until(lambda: "merge" in board.read_text(), 60)
        acts = history(running, "details", type="operator_acted")["rows"]
        assert "run.answer" in [act["event"]["verb"] for act in acts]
        requests = history(running, "events", type="sandbox_clarification_requested", seat="qa")
        [asked] = requests["rows"]
        tree = steps(tab.go(f"/turns/{asked['turn_id']}/trace"))
        assert [step[1:] for step in tree].count(("turn", "qa")) == 2
        tab.shot("turn-resumed")


def test_an_operator_refuses_a_call_with_a_reason(open_tab):
    with site.running() as running:
        site.wait_for_the_demo(running)
        [run] = asking(running)
        main = open_tab(running).go("/approvals")
        button(main, "Refuse").click()
        main.get_by_role("textbox").fill("yes")  # a reason is never read as an approval
        button(main.get_by_role("dialog"), "Refuse").click()
        main.get_by_text("Nothing waits for a person").wait_for()
        [shown] = running.call("run.show", handle="qa", run_id=run["run_id"])
        assert shown["verdict"] == "no"


def test_an_operator_answers_a_question_and_ends_a_loop(open_tab):
    with busy_company.running() as running:
        main = open_tab(running).go("/approvals")
        button(main, "Answer").click()
        main.get_by_role("textbox").fill("Use the blue one")
        button(main.get_by_role("dialog"), "Answer").click()
        until(lambda: len(asking(running)) == 1)
        [taken] = running.call("run.take", handle="builder", run_id="build-1")
        assert taken["text"] == "Use the blue one"
        [loop] = asking(running)
        button(main, "Continue").click()
        button(main.get_by_role("dialog"), "Continue").click()
        main.get_by_text("Nothing waits for a person").wait_for()
        assert running.call("run.show", handle="qa", run_id=loop["run_id"])[0]["verdict"] == "yes"
