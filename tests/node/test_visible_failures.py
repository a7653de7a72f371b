"""Dead letters, removed seats, answers and remote states, as an operator sees them."""

import asyncio
from datetime import timedelta

import msgspec
import pytest
from structlog.testing import capture_logs

from actors.delivery import Dead, Nak
from actors.system import LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.company import check_text, parse_company
from crewlet.errors import ConfigError
from crewlet.events import types
from crewlet.node import Node
from crewlet.node.verbs.seats.why_rules import Facts, reasons
from crewlet.turn import Abandon, Turn
from tests.node.operated import COMPANY, Operated, on_nodes
from tests.node.test_retirement import DAY_S, WITHOUT, boxes, left_behind, over_days

pytestmark = pytest.mark.slow

TO_OPS = COMPANY + "dead_letters: {to: ops}\n"
UNTIL_DEAD_S = 700


async def fails(turn: Turn):
    return Nak("no disk")


async def seats(one: Operated):
    return {row["handle"]: row for row in await one.ask("seats")}


def single(broker: MemoryBroker, text: str, turn=fails) -> Node:
    clock = LoopClock(asyncio.get_running_loop())
    client = broker.client("node-0")
    return Node(parse_company(text), turn=turn, broker=client, clock=clock, web=False, admin=False)


@pytest.mark.quick
@pytest.mark.field("A2")
def test_a_dead_letter_is_an_event_a_warning_a_column_and_a_reason():
    async def test(one: Operated) -> None:
        with capture_logs() as logs:
            sent = await one.one("send", handle="dev", text="hi")
            await asyncio.sleep(20)
            assert (await seats(one))["dev"]["state"] == "failing (no disk)"
            await asyncio.sleep(UNTIL_DEAD_S)
        (event,) = await one.recorded(types.DEAD_LETTER_STORED)
        assert event.value("event_id", str, "") == sent["event_id"]
        (line,) = [line for line in logs if line["event"] == "dead_letter_stored"]
        assert (line["log_level"], line["seat"]) == ("warning", "dev")
        assert [row["dead"] for row in (await seats(one)).values()] == [None, 1, 0]
        (why,) = await one.ask("why", handle="dev")
        assert why["code"] == "dead_letters" and "no disk" in why["text"]
        await one.one("dlq.drop", ids=[event.value("letter_id", str, "")])
        assert (await seats(one))["dev"]["dead"] == 0

    on_nodes(test, turn=fails)


@pytest.mark.field("A2")
def test_each_dead_letter_wakes_the_named_seat_once_and_a_dead_notice_wakes_none():
    notices = set()

    async def turn(given: Turn):
        if given.seat.handle == "ops":
            notices.add((given.events[0].id, given.events[0].body))
        return Nak("no disk")

    async def test(one: Operated, two: Operated) -> None:
        for text in ("a", "b"):
            await one.one("send", handle="dev", text=text)
        await asyncio.sleep(3 * UNTIL_DEAD_S)
        events = await two.recorded(types.DEAD_LETTER_STORED)
        told = [(each.actor, each.value("notified", str, "")) for each in events]
        assert told == [("dev", "ops"), ("dev", "ops"), ("ops", ""), ("ops", "")]
        assert len(notices) == 2 and all("crewlet dlq replay" in text for _, text in notices)
        assert (await seats(one))["ops"]["in_flight"] == 0

    on_nodes(test, "n1", "n2", turn=turn, company=TO_OPS)


@pytest.mark.field("A2")
def test_a_shared_dead_letter_stored_while_no_node_ran_is_announced_once():
    async def main() -> None:
        broker = MemoryBroker()
        client = broker.client("other")
        await client.start()
        await client.ensure(topics.inbound())
        await client.publish(topics.INBOUND, b"junk", message_id="m")
        await bury_next(client)
        for _ in range(2):
            async with single(broker, COMPANY) as node:
                one = Operated(node)
                await asyncio.sleep(200)  # longer than the broker's duplicate window
                assert len(await one.recorded(types.DEAD_LETTER_STORED)) == 1
                assert (await seats(one))["router"]["dead"] == 1
                assert (await one.one("why", handle="dev"))["code"] == "unrouted"

    run_virtual(main)


@pytest.mark.field("A2")
def test_a_dead_message_that_a_notice_caused_wakes_no_seat():
    async def asks(turn: Turn):
        if turn.seat.handle == "dev":
            return Nak("no disk")
        if turn.events[0].type == types.TASK_ASSIGNED:
            await turn.ask("dev", "what went wrong?")
        return "noted"

    async def test(one: Operated) -> None:
        await one.one("send", handle="dev", text="hi")
        await asyncio.sleep(4 * UNTIL_DEAD_S)
        events = await one.recorded(types.DEAD_LETTER_STORED)
        told = [(e.value("event_type", str, ""), e.value("notified", str, "")) for e in events]
        assert told == [(types.TASK_ASSIGNED, "ops"), (types.A2A_REQUEST, "")]

    on_nodes(test, turn=asks, company=TO_OPS)


async def bury_next(client) -> None:
    attachment = await client.attach(topics.inbound(), 0)
    (delivery,) = await client.fetch(attachment, 1, 1.0)
    await client.settle([(delivery, Dead("unreadable"))])
    await client.release(attachment)


@pytest.mark.field("A2")
def test_dead_letters_must_go_to_an_agent():
    (human,) = check_text(COMPANY + "dead_letters: {to: boss}\n")
    (unknown,) = check_text(COMPANY + "dead_letters: {to: opps}\n")
    assert "human seat" in human.message and "did you mean 'ops'" in unknown.message


@pytest.mark.field("A3")
@pytest.mark.field("A11")
def test_a_start_reports_a_rename_and_the_old_text_undoes_it():
    old, new = (f"name: R\nroles: [{{name: {name}}}]\n" for name in ("Writer", "Chief Writer"))

    async def done(turn: Turn) -> str:
        return "done"

    async def main() -> None:
        broker = MemoryBroker()
        async with single(broker, old) as node:
            await node.send("writer", "draft it")
        async with single(broker, new) as node:
            changes = [line.split() for line in node.reconcile.changes]
            assert changes == [["revision", "2"], ["added", "chief-writer"], ["removed", "writer"]]
            assert "writer was removed with 1 message" in node.reconcile.orphans
            row = (await seats(Operated(node)))["writer"]
            assert row["kind"] == "removed" and row["waiting"] + row["in_flight"] == 1
            assert (await Operated(node).one("inbox.peek", handle="writer"))["text"] == "draft it"
        async with single(broker, old, done) as node:
            await asyncio.sleep(60)
            assert node.current.status.number == 3 and not node.reconcile.orphans
            (row,) = await Operated(node).ask("seats")
            assert (row["handle"], row["turns"]) == ("writer", 1)

    run_virtual(main)


@pytest.mark.field("A3")
def test_a_removal_is_announced_once():
    async def test(fleet) -> None:
        one = await left_behind(fleet)
        assert "3 messages" in (await one.one("revision.try", text=WITHOUT))["warning"]
        await asyncio.sleep(2 * DAY_S)
        (event,) = await one.recorded(types.SEAT_RETIREMENT_SCHEDULED)
        assert event.value("mail", int, 0) == 3
        assert (await seats(one))["ops"]["state"] == "removed (with 3 messages)"
        await one.one("seat.retire", handle="ops", yes="ops")
        assert not await boxes(one, "ops") and "ops" not in await seats(one)
        assert "it was retired with 3 messages" in (await one.one("why", handle="ops"))["text"]

    over_days(test)


@pytest.mark.field("A12")
def test_apply_names_the_node_whose_environment_and_folder_it_used(monkeypatch, tmp_path):
    monkeypatch.delenv("NOT_THERE", raising=False)
    monkeypatch.chdir(tmp_path)

    async def test(one: Operated) -> None:
        secret = COMPANY + "integrations: {github: {secret: '${NOT_THERE}'}}\n"
        with pytest.raises(ConfigError, match="in the process of node n1, not in your shell"):
            await one.ask("apply", text=secret)
        script = COMPANY + "  - {name: Qa, handler: {command: [./gone.sh]}}\n"
        with pytest.raises(ConfigError, match=f"node n1 resolves .* from {tmp_path}"):
            await one.ask("apply", text=script)

    on_nodes(test)


@pytest.mark.field("A17.4")
def test_listings_show_what_other_nodes_are_doing():
    async def slow(turn: Turn) -> None:
        await asyncio.sleep(10)

    async def test(one: Operated, two: Operated) -> None:
        handle = next(each for each in ("dev", "ops") if one.node.fleet.owner_of(each) == "n2")
        await one.one("send", handle=handle, text="hi")
        await asyncio.sleep(1)
        assert (await seats(one))[handle]["state"].startswith("working")
        assert (await one.one("top"))["busiest"][0]["state"].startswith("working")
        nodes = await one.ask("node.ls")
        assert [row["running"] for row in nodes] == [0, 1]
        assert all(0 <= row["heard_s"] < one.node.settings.lease.ttl_s for row in nodes)
        await two.dispatcher.stop()
        assert (await seats(one))[handle]["state"] == "on n2"

    on_nodes(test, "n1", "n2", turn=slow)


@pytest.mark.field("A17.5")
def test_why_does_not_blame_the_owner_for_the_broker():
    facts = Facts(handle="dev", node="n1", owner="n3", connected=False)
    assert [reason.code for reason in reasons(facts)] == ["broker"]
    silent = reasons(msgspec.structs.replace(facts, connected=True))[0]
    assert silent.code == "silent" and "electing" in silent.text


@pytest.mark.field("A17.11")
def test_the_last_turn_outlasts_a_restart():
    async def done(turn: Turn) -> str:
        return "done"

    async def main() -> None:
        broker = MemoryBroker()
        async with single(broker, COMPANY, done) as node:
            await node.send("dev", "hi")
            await asyncio.sleep(5)
        async with single(broker, COMPANY, done) as node:
            rows = await seats(Operated(node))
            assert rows["dev"]["last_turn"] and not rows["ops"]["last_turn"]

    run_virtual(main)


@pytest.mark.field("G7")
@pytest.mark.parametrize("late_s", [0, 30])
def test_the_answer_comes_from_any_node_after_failed_attempts(late_s):
    async def second_time(turn: Turn):
        return Nak("not yet") if turn.attempt == 1 else f"from {turn.seat.handle}"

    async def test(one: Operated, two: Operated) -> None:
        for handle in ("dev", "ops"):
            sent = await one.one("send", handle=handle, text="hi")
            await asyncio.sleep(late_s)
            rows = await one.ask("answer", event_id=sent["event_id"], timeout_s=60)
            assert [row["outcome"] for row in rows] == ["nak", "ack"]
            assert rows[-1]["answer"] == f"from {handle}"
            assert rows[-1]["node"] == one.node.fleet.owner_of(handle)

    on_nodes(test, "n1", "n2", turn=second_time)


@pytest.mark.field("G7")
@pytest.mark.parametrize(
    ("result", "timeout_s", "outcome"),
    [(Nak("no"), 5, "timeout"), (Nak("no"), 900, "dead_letter"), (Abandon("no"), 5, "abandon")],
)
def test_the_wait_for_an_answer_ends_when_none_will_come(result, timeout_s, outcome):
    async def turn(_: Turn):
        return result

    async def test(one: Operated) -> None:
        sent = await one.one("send", handle="dev", text="hi")
        rows = await one.ask("answer", event_id=sent["event_id"], timeout_s=timeout_s)
        assert (rows[-1]["outcome"], rows[-1]["final"]) == (outcome, True)

    on_nodes(test, turn=turn)


@pytest.mark.field("A17.3")
def test_events_are_filtered_by_seat_and_time():
    async def test(one: Operated) -> None:
        for handle in ("dev", "ops", "ops"):
            await one.node.send(handle, "hi")
            await asyncio.sleep(100)
        rows = await one.ask("events", seat="dev", last=2)
        assert [row["agent_role"] for row in rows] == ["dev", "dev"]
        since = one.node.clock.now() - timedelta(seconds=150)
        assert len(await one.ask("events", since=since, type="agent_turn_completed")) == 1

    on_nodes(test)
