"""What the commands show to a person: texts, answers, narrow terminals, a node that starts."""

import asyncio
import json
import os
import termios
import threading
from datetime import UTC, datetime

import pytest
from rich.console import Console

from actors.admin import Stopped, Verb
from crewlet.cli.app import app
from crewlet.cli.common import node_client
from crewlet.cli.common.runner import run_in
from crewlet.cli.common.table import rich_table
from crewlet.cli.fleet import top
from crewlet.cli.records.event_text import describe
from crewlet.cli.seats import seat
from crewlet.events import Event, Trace, types
from crewlet.node.data_folder import DataFolder
from tests.actors.admin.served import served
from tests.cli import conftest
from tests.cli.conftest import FakeNode


@pytest.fixture
def crewlet(tmp_path, capfd, monkeypatch):
    """Run a command in this process; return its exit code, output and errors."""
    monkeypatch.setenv("CREWLET_DATA", str(tmp_path / "data"))

    def run(*words: str):
        capfd.readouterr()
        return run_in(app, words), *capfd.readouterr()

    return run


@pytest.mark.real
@pytest.mark.field("G7")
@pytest.mark.field("A17.2")
@pytest.mark.field("A17.3")
def test_send_events_and_peek_show_the_texts(operated, crewlet):
    assert crewlet("send", "dev", "hi", "--wait")[:2] == (0, "done\n")
    assert "dev: turn ack: done" in crewlet("events", "--seat", "dev", "--since", "1h")[1]
    assert len(crewlet("events", "-n", "1")[1].splitlines()) == 2
    assert crewlet("events", "--since", "soon")[0] == 2
    assert json.loads(crewlet("send", "dev", "hi", "--wait", "-o", "json")[1])["answer"] == "done"
    crewlet("seat", "pause", "dev")
    code, out, err = crewlet("send", "dev", "water the plants", "--timeout", "0.05")
    assert (code, out) == (4, "") and "crewlet why dev" in err
    assert "water the plants" in crewlet("inbox", "peek", "dev")[1]


@pytest.mark.field("A9")
def test_a_delivery_is_shown_with_its_name_and_whom_it_woke():
    def line(kind: str, **body: object) -> str:
        at, trace = datetime.now(UTC), Trace.root()
        return describe(Event.new(kind, at=at, trace=trace, source="github", body=body))

    delivery = {"event": "issues.opened", "verdicts": ["nothing"]}
    assert line(types.INBOUND_DELIVERY, **delivery, woken=["qa"]) == "github/issues.opened woke qa"
    assert "issues.opened woke no seat: only a route" in line(types.INBOUND_DELIVERY, **delivery)
    own = line(types.INBOUND_DELIVERY, event="issue_comment.created", verdicts=["follow"])
    assert "it reached no agent other than its sender" in own
    skipped = line(types.NOTIFICATION_SKIPPED, reason="recipient is human", recipients=["boss"])
    assert skipped == "github: skipped boss: recipient is human"


@pytest.mark.parametrize(
    ("kind", "body", "expected"),
    [
        (
            types.TURN_COMPLETED,
            {"turn": {"turn_id": "t1", "seat": {"handle": "dev"}}},
            "dev got a finished turn to reflect on",
        ),
        (
            types.TASK_ASSIGNED,
            {"handle": "dev", "sender": "ada", "text": "fix\nit"},
            "ada gave dev a task: fix it",
        ),
        (types.RUN_STARTED, {"handle": "dev", "run_id": "r1"}, "dev started a long run: r1"),
        ("order_shipped", {"actor": "shop"}, "shop: order shipped"),
    ],
)
def test_an_event_without_a_summary_says_which_seat_did_what(kind, body, expected):
    event = Event.new(kind, at=datetime.now(UTC), trace=Trace.root(), body=body)
    assert describe(event) == expected
    as_listed = {**body, "summary": event.summary}  # the node fills it in for `-o json`
    assert (
        describe(Event.new(kind, at=event.timestamp, trace=event.trace, body=as_listed)) == expected
    )


@pytest.mark.field("A13")
@pytest.mark.parametrize("room", [80, 120, 160])
@pytest.mark.parametrize("columns", [seat.COLUMNS, top.BUSIEST])
def test_a_long_state_leaves_handle_and_owner_on_one_line(columns, room):
    row = {**conftest.seat("release-manager", "Release Manager"), "owner": "node-12", "dead": 2}
    row["state"] = "resting (held: provider): " + "unavailable " * 20
    console = Console(width=room)
    with console.capture() as printed:
        console.print(rich_table([row], columns, room))
    header, line = printed.get().splitlines()
    assert {"HANDLE", "OWNER", "STATE", "WAITING"} <= set(header.split())
    assert "release-manager" in line and "node-12" in line and "resting (held" in line


@pytest.mark.field("A13")
def test_q_ends_top_and_restores_the_terminal(monkeypatch):
    keyboard, terminal = os.openpty()
    with os.fdopen(terminal) as stdin, os.fdopen(keyboard, "wb", buffering=0) as keys:
        monkeypatch.setattr("sys.stdin", stdin)
        before = termios.tcgetattr(terminal)
        with top._keyboard() as descriptors:
            keys.write(b"x")
            assert not top._quit_within(descriptors, 5)
            keys.write(b"q")
            assert top._quit_within(descriptors, 5)
        assert termios.tcgetattr(terminal) == before


@pytest.mark.real
@pytest.mark.field("D6")
@pytest.mark.parametrize("output", ["table", "json", "jsonl"])
def test_json_escapes_what_would_control_a_terminal(node, crewlet, monkeypatch, output):
    text = "a\x7f\x9b31m\u202eb\u2066é"
    monkeypatch.setattr(conftest, "event", lambda number: {"text": text})
    code, out, _ = crewlet("dlq", "show", "1", "-o", output)
    assert code == 0 and not set(out) & set("\x7f\x9b\u202e\u2066")
    document = json.loads(out.partition("\nevent\n")[2]) if output == "table" else json.loads(out)
    assert document.get("event", document) == {"text": text}


@pytest.mark.real
@pytest.mark.field("A17.8")
def test_a_command_waits_for_a_node_that_is_starting(tmp_path, crewlet, monkeypatch):
    folder = DataFolder(tmp_path / "data")
    folder.hold()
    with monkeypatch.context() as patch:
        patch.setattr(node_client, "START_S", 0)
        code, _, err = crewlet("status")
    assert code == 3 and "is starting" in err
    waiting, holder, codes = threading.Event(), node_client._holder, []
    monkeypatch.setattr(node_client, "_holder", lambda data: waiting.set() or holder(data))
    command = threading.Thread(target=lambda: codes.append(crewlet("status")[0]))
    command.start()
    assert waiting.wait(10)
    with served(folder.path, FakeNode().verbs()):
        command.join(20)
    assert codes == [0]
    folder.release()
    assert "no crewlet node runs" in crewlet("status")[2]


@pytest.mark.real
@pytest.mark.parametrize("words", ["seat retire old --yes old", "tools show dev a", "tools ls dev"])
def test_a_slow_command_fails_if_the_node_stops_before_its_reply(tmp_path, crewlet, words):
    asked, results = threading.Event(), []

    async def slow(args, caller):
        asked.set()
        yield await asyncio.Event().wait()

    command = threading.Thread(target=lambda: results.append(crewlet(*words.split())))
    verb = ".".join(words.split()[:2])
    with served(tmp_path / "data", {verb: Verb(dict, slow, follows=True)}):
        command.start()
        assert asked.wait(20)
    command.join(20)
    [(code, out, err)] = results
    assert (code, out) == (1, "") and "the node stopped during the call" in err


@pytest.mark.real
@pytest.mark.parametrize(
    ("words", "verb", "exit"),
    [
        ("tools ls dev", "tools.ls", 1),
        ("events", "history.search", 1),
        ("events --follow", "events", 0),
    ],
)
def test_the_stop_of_another_node_fails_only_a_reply_that_has_an_end(
    tmp_path, crewlet, words, verb, exit
):
    async def forwarded(args, caller):
        raise Stopped
        yield

    with served(tmp_path / "data", {verb: Verb(dict, forwarded, follows=True)}):
        code, _, err = crewlet(*words.split())
    assert (code, "the node stopped during the call" in err) == (exit, bool(exit))


@pytest.mark.field("A17.10")
def test_one_seat_is_singular():
    load = {"node": "n", "cpu_percent": 0, "rss_mib": 1, "running": 0, "waiting": 0, "in_flight": 0}
    assert top._headers({**load, "seats": 1, "here": 1, "busy": 0})[1].startswith("1 seat,")


@pytest.mark.parametrize(
    ("state", "shown"),
    [
        ("resting (held: setup): no key", "wrong setting: no key"),
        ("resting (held: budget): day used up", "over budget: day used up"),
        ("resting (held: deploy)", "resting (held: deploy)"),
    ],
)
def test_the_table_of_seats_names_a_hold_in_words(state, shown):
    assert shown.encode() in seat.in_words(f'{{"state": "{state}"}}'.encode())
