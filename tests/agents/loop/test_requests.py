"""Requests only grow, so that providers can cache them and signed reasoning stays valid."""

import asyncio
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from pathlib import Path

import msgspec
import pytest
from msgspec import structs

from crewlet.agents import prompt
from crewlet.agents.conversation.memory.log_state import WHOLE_TURNS
from crewlet.agents.conversation.memory.situation import BEFORE_CALLS, news
from crewlet.agents.conversation.rows import Row
from crewlet.agents.conversation.transcripts.upgrade import MOVE_LOGS
from crewlet.events import types
from crewlet.turn import Ack
from tests.agents.handlers.handler_turns import a_turn
from tests.agents.loop.rig import TOOLS, Rig, answer
from tests.agents.sessions import call, calling, event, on_seat
from tests.doubles import Answer, Failure, Vendor
from tests.upgrade.format_2_logs import Format2Log
from tests.upgrade.steps import run_step

pytestmark = [pytest.mark.slow, pytest.mark.certifies(334)]

LOOK = Answer(calls=[("look", {})])
UNUSABLE = [Answer("half", cut=True), Answer("")]
NOTE = ("remember", {"key": "base", "text": "use main"})


def assert_growing(vendor: Vendor, *, answered: bool = True) -> None:
    """If a request got no usable answer, the next may add text to its last message."""
    assert len(vendor.seen) > 1
    for before, after in pairwise(one.body for one in vendor.seen):
        *same, last = after["messages"][: len(before["messages"])]
        if not answered:
            last = last | {"content": last["content"][: len(before["messages"][-1]["content"])]}
        assert [*same, last] == before["messages"]
        assert after["tools"] == before["tools"]


def read(vendor: Vendor) -> str:
    return "\n".join(one["text"] for one in vendor.seen[-1].messages)


def turns(count: int, apart_s: float = 70):
    async def then(node) -> None:
        for number in range(1, count):
            await asyncio.sleep(apart_s)
            await node.node.send("dev", f"message {number}")

    return then


@pytest.mark.parametrize(
    "first",
    [
        LOOK,
        *UNUSABLE,
        Answer("<tool_call>{</tool_call>"),
        Failure(503),
        Answer(calls=[NOTE]),
    ],
    ids=["last round", "cut off", "empty", "unreadable call", "outage", "new note"],
)
def test_a_request_starts_with_the_one_before_it(monkeypatch, first) -> None:
    vendor = Vendor(LOOK, first, Failure(503), "done")
    assert Rig(monkeypatch, vendor, rounds=3).run() == Ack("done")
    assert_growing(vendor, answered=first not in UNUSABLE)


def test_a_request_grows_across_an_approval_and_tells_the_new_time(monkeypatch) -> None:
    vendor = Vendor(Answer(calls=[("merge", {})]), "done")

    async def then(node) -> None:
        await asyncio.sleep(100)
        await answer(node, "yes")

    assert Rig(monkeypatch, vendor).run(then) == Ack("done")
    assert_growing(vendor)
    assert "00:02 UTC.\n" in read(vendor)
    for word in ("sandbox_run", "agent_id", "agent_role", "triggers", "turn_id"):
        assert word not in read(vendor)


def test_each_turn_of_a_conversation_starts_with_the_last_request(monkeypatch) -> None:
    vendor = Vendor(Answer(calls=[NOTE, ("reply", {"text": "noted"})]), LOOK, "ok")
    rig = Rig(monkeypatch, vendor)
    rig.conversation = "github:o/r#7"
    assert rig.run(turns(5)) == Ack("ok") and len(rig.outcomes) == 5
    assert_growing(vendor)
    assert (read(vendor).count("It is "), read(vendor).count("- base: use main")) == (5, 1)


def test_a_forgotten_note_is_withdrawn_in_the_next_turn(monkeypatch) -> None:
    forget = Answer(calls=[("forget", {"key": "base"})])
    vendor = Vendor(Answer(calls=[NOTE]), "noted", forget, "ok")
    rig = Rig(monkeypatch, vendor)
    rig.conversation = "github:o/r#7"
    rig.run(turns(4, apart_s=10))
    before, _ = read(vendor).split("Your earlier briefing no longer holds.")
    assert "Your briefing:" in before


@pytest.mark.parametrize(
    ("size", "apart_s", "most"), [(1, 60, WHOLE_TURNS), (20_000, 60, 2), (1, 4000, 1)]
)
def test_turns_stay_whole_up_to_a_limit_and_each_is_told_once(size, apart_s, most) -> None:
    @on_seat
    async def run(seat):
        whole = []
        for number in range(25):
            log = (await seat.open(f"e{number}.")).log
            text = str(log.messages)
            assert all(text.count(f"of e{n}.") == 1 for n in range(number))
            whole.append(sum(one["role"] == "tool" for one in log.messages))
            await log.append(calling(call("read", "c1")))
            await log.append({"role": "tool", "tool_call_id": "c1", "content": "x" * size})
            await log.end("ok")
            await asyncio.sleep(apart_s)
        assert max(whole) == most

    run()


def test_retries_tell_the_time_at_most_once_an_hour() -> None:
    start, messages = datetime(2026, 1, 1, tzinfo=UTC), [{"role": "user", "content": "mail"}]
    for minute in range(150):
        now = start + timedelta(minutes=minute)
        messages += news(messages, {"time": prompt.time_text(now)}, now)
    assert [one["content"][-10:-5] for one in messages[1:]] == ["00:00", "01:00", "02:00"]


@pytest.mark.parametrize(
    ("zone", "told"),
    [
        ("America/Los_Angeles", "Wednesday, 2025-12-31 16:00 in America/Los_Angeles (UTC-08:00)"),
        ("Asia/Kathmandu", "Thursday, 2026-01-01 05:45 in Asia/Kathmandu (UTC+05:45)"),
        ("Australia/Sydney", "Thursday, 2026-01-01 11:00 in Australia/Sydney (UTC+11:00)"),
    ],
)
def test_the_time_is_that_of_the_companys_zone(monkeypatch, zone, told) -> None:
    vendor = Vendor("ok")
    Rig(monkeypatch, vendor, more=f"scheduling: {{timezone: {zone}}}").run(wait_s=5)
    assert read(vendor).startswith(f"It is {told}.")


def test_a_servers_instructions_are_in_the_system_message(monkeypatch) -> None:
    vendor = Vendor("ok")
    tools = [structs.replace(one, server="board", instructions="Look first.") for one in TOOLS]
    Rig(monkeypatch, vendor, tools=tools).run(wait_s=5)
    assert vendor.seen[0].system.count("Look first.") == 1


@pytest.mark.parametrize(
    ("type", "hidden"),
    [
        (types.EXTERNAL_NOTIFICATION, "partition_key occurrence lead verdict trigger_position"),
        (types.RUN_FAILED, "agent_id agent_role run_id turn_id triggers conversation_key"),
        (types.A2A_MESSAGE, "recipient asked_in"),
        (types.TASK_ASSIGNED, "handle timeout_s"),
    ],
)
def test_an_event_is_shown_without_the_fields_that_deliver_it(type, hidden) -> None:
    metadata = dict.fromkeys(hidden.split(), "internal") | {"url": "shown"}
    turn = structs.replace(a_turn(), events=(event("e", type=type, metadata=metadata),))
    assert "url: shown" in prompt.input_text(turn) and "internal" not in prompt.input_text(turn)


RELEASED = [
    msgspec.json.decode(line, type=Row)
    for line in Path(__file__).with_name("log_0_2.jsonl").read_bytes().splitlines()
]
"""Release 0.2.0 wrote these. Its second turn has two answers, and each has a `comment`."""


@pytest.mark.certifies(310, 313)
@pytest.mark.parametrize("rows", range(6, len(RELEASED) + 1))
def test_a_turn_of_the_last_release_goes_on_from_any_row(monkeypatch, rows: int) -> None:
    stored = RELEASED[:rows]
    vendor = Vendor("done")
    rig = Rig(monkeypatch, vendor)
    rig.conversation, (rig.event_id,) = "c", RELEASED[5].ids

    async def then(node) -> None:
        await Format2Log(node.node.broker.store, "dev", "c").append(*stored)
        await run_step(MOVE_LOGS, node.node.broker)

    assert rig.run(before=then, wait_s=10) == Ack("done")
    logged = str(stored[5:])
    called, begun = logged.count("'name': 'comment'"), logged.count("Begun(")
    assert rig.names.count("comment") == called - begun
    assert all("first" in str(one.messages) for one in vendor.seen)


def test_a_state_that_was_read_before_an_approved_call_says_so():
    now, dirty = datetime(2026, 3, 2, tzinfo=UTC), {"workspace": "It has uncommitted changes."}
    mail = {"role": "user", "content": "A comment"}
    (told,) = news([], dirty, now, resumed=True)
    assert told["content"] == dirty["workspace"] + BEFORE_CALLS
    assert news([told, mail], dirty, now, resumed=True) == []
    (current,) = news([told, mail], dirty, now)
    assert current["content"].endswith(dirty["workspace"])
