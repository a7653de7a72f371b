"""The live stream of nodes in virtual time."""

import asyncio
from itertools import pairwise

import pytest

from crewlet import topics
from crewlet.agents.calls.session import agent_session
from crewlet.broker.queue import publisher
from crewlet.events import Event, Trace, types
from crewlet.events.phases import Spend
from tests.node.operated import on_nodes
from tests.web.live.clients import connected


async def publish(node, kind=types.PROMPT_SIZE, **body):
    event = Event.new(kind, at=node.clock.now(), trace=Trace.root(), body=body)
    await node.queue.record(event)
    return event.id


async def publish_for(node, seconds):
    for _ in range(seconds * 10):
        await publish(node)
        await asyncio.sleep(0.1)


def elsewhere(one):
    """Return a seat that another node runs."""
    return next(h for h in ("dev", "ops") if one.node.fleet.owner_of(h) != one.node.node_id)


def counted_calls(monkeypatch, target, name):
    calls, real = [], getattr(target, name)
    monkeypatch.setattr(target, name, lambda *args: calls.append(args[0]) or real(*args))
    return calls


@pytest.mark.certifies(199, 212)
def test_the_snapshot_has_the_fleets_history_and_deltas_follow_another_nodes_turn():
    async def slow(turn):
        await asyncio.sleep(2)

    async def test(one, two):
        before = await publish(two.node, types.AGENT_TURN_COMPLETED, failed=True)
        await asyncio.sleep(3)
        async with connected(one.node) as client:
            first, handle = client.frames[0], elsewhere(one)
            assert first["type"] == "snapshot"
            assert before in [row["id"] for row in first["events"]]
            assert sum(point["turns"] for point in first["series"]) == 1
            assert first["counts"]["states"] == {"idle": 2}
            assert [node["id"] for node in first["coverage"]["nodes"]] == ["n1", "n2"]
            await two.node.send(handle, "work")
            await asyncio.sleep(1.5)
            assert (client.seat(handle)["state"], client.seat(handle)["node"]) == ("working", "n2")
            await asyncio.sleep(2)
            assert client.seat(handle)["state"] == "idle"
            assert [frame["seq"] for frame in client.frames] == [*range(1, len(client.frames) + 1)]
            assert len(client.of("snapshot")) == 1

    on_nodes(test, "n1", "n2", turn=slow)


@pytest.mark.certifies(199)
def test_spend_is_the_last_24_hours_of_the_history_plus_what_follows():
    async def spend(node, tokens):
        rounds = [{"model": "m", "input_tokens": tokens}]
        total = Spend(rounds=1, input_tokens=tokens)
        await publish(node, types.AGENT_PHASE_COMPLETED, rounds=rounds, spend=total)

    async def test(one, two):
        await spend(two.node, 100)
        await asyncio.sleep(3)
        async with connected(one.node) as client:
            assert client.latest("spend")["input_tokens"] == 100
            await spend(two.node, 5)
            await asyncio.sleep(0.5)
            assert client.latest("spend")["input_tokens"] == 105
            await asyncio.sleep(70)
            assert client.latest("spend")["input_tokens"] == 105

    on_nodes(test, "n1", "n2")


@pytest.mark.parametrize(
    ("verb", "args"),
    [
        ("seat.pause", {}),
        ("seat.hold", {"reason": "audit"}),
        ("seat.quiesce", {}),
        ("seat.detach", {}),
    ],
)
def test_a_held_seat_of_another_node_has_the_code_and_the_command_of_why(verb, args):
    async def test(one, two):
        handle = elsewhere(one)
        async with connected(one.node) as client:
            await two.ask(verb, handle=handle, **args)
            await asyncio.sleep(1)
            seat, why = client.seat(handle), (await one.ask("why", handle=handle))[0]
            assert (seat["held"], seat["state"]) == (True, why["code"])
            assert f"`{seat['fix']}`" in why["text"]
            assert seat["since"] is not None
            await one.node.send(handle, "waits")
            await asyncio.sleep(6)
            assert client.seat(handle)["waiting"] == client.latest("counts")["waiting"] == 1

    on_nodes(test, "n1", "n2")


@pytest.mark.certifies(212)
def test_tabs_share_one_subscription_listing_and_encoding_and_none_is_left(monkeypatch):
    async def test(one):
        node = one.node
        subscribed = counted_calls(monkeypatch, node.broker, "subscribe")
        listed = counted_calls(monkeypatch, node.broker, "list")
        async with connected(node) as first, connected(node) as second:
            await asyncio.sleep(12)
            assert first.texts[-1] is second.texts[-1]
        listings = 3 + 1  # for the counts, and for the alarms
        assert (subscribed.count(topics.EVENTS), listed.count(topics.INBOXES)) == (1, listings)
        await asyncio.sleep(0.1)
        decoded = counted_calls(monkeypatch, publisher, "decode")
        await publish_for(node, 6)
        assert (decoded, listed.count(topics.INBOXES)) == ([], listings)

    on_nodes(test)


@pytest.mark.certifies(212)
def test_a_slow_tab_delays_no_other_and_is_told_what_it_missed():
    async def test(one):
        async with connected(one.node) as slow, connected(one.node) as quick:
            slow.reading.clear()
            await publish_for(one.node, 6)
            slow.reading.set()
            await asyncio.sleep(1)
            assert max(b - a for a, b in pairwise(quick.times)) == pytest.approx(0.25, abs=0.01)
            assert sum(len(delta["events"]) for delta in quick.of("delta")) == 60
            _, fresh = slow.of("snapshot")
            before = slow.frames[slow.frames.index(fresh) - 1]
            assert fresh["missed"]["frames"] == fresh["seq"] - before["seq"] > 8
            received = sum(len(delta["events"]) for delta in slow.of("delta"))
            assert received + fresh["missed"]["events"] == 60
            assert slow.frames[-1] == quick.frames[-1]

    on_nodes(test)


def test_a_write_that_stands_for_ten_seconds_ends_that_socket_only():
    async def test(one):
        async with connected(one.node) as stalled, connected(one.node) as quick:
            stalled.reading.clear()
            await asyncio.sleep(9.5)
            assert not stalled.served.done()
            await asyncio.sleep(1)
            assert (stalled.code, one.node.live.clients) == (1013, 1)
            await one.node.stop()
            await quick.served
            assert quick.code == 1012

    on_nodes(test)


def test_queries_are_answered_by_id_and_a_bad_frame_keeps_the_socket():
    async def test(one):
        async with connected(one.node) as client:
            client.say('{"type": "query", "id": 1, "verb": "slow"}')
            client.say("[" * 5000)
            client.say('{"type": "query", "id": "b", "verb": "nope"}')
            client.say('{"type": "query", "id": 3, "verb": "echo", "args": {"a": 1}}')
            await asyncio.sleep(6)
            answers = [(frame["id"], frame["body"]) for frame in client.of("answer")]
            errors = [(frame["id"], frame["error"]) for frame in client.of("error")]
            assert answers == [(3, {"a": 1}), (1, {})]
            assert errors == [(None, "bad_frame"), ("b", "unknown_verb")]
            assert len(client.of("delta")) >= 23

    on_nodes(test)


def test_a_cut_from_the_broker_is_shown_and_what_it_hid_is_read_from_the_history():
    async def test(one, two):
        async with connected(one.node) as client:
            one.node.broker._broker.down = True
            hidden = Event.new(types.PROMPT_SIZE, at=two.node.clock.now(), trace=Trace.root())
            two.node.record.add(hidden)
            await asyncio.sleep(16)
            assert not client.latest("coverage")["complete"]
            assert "broker_away" in [alarm["code"] for alarm in client.latest("alarms")]
            assert client.latest("counts")["waiting"] is None
            one.node.broker._broker.down = False
            await asyncio.sleep(40)
            assert client.latest("coverage")["complete"]
            assert hidden.id in [row["id"] for row in client.of("snapshot")[-1]["events"]]
            assert "broker_away" not in [alarm["code"] for alarm in client.latest("alarms")]
            assert client.latest("counts")["waiting"] == 0

    on_nodes(test, "n1", "n2")


def test_a_delta_names_the_seat_whose_turn_has_a_new_step_on_another_node():
    async def noting(turn):
        session = await agent_session(turn)
        await asyncio.sleep(10)
        await session.log.set_note("plan", "first this")
        await asyncio.sleep(10)

    async def test(one, two):
        async with connected(one.node) as client:
            handle = elsewhere(one)
            await two.node.send(handle, "work")
            await asyncio.sleep(9)
            client.frames.clear()
            await asyncio.sleep(1.5)
            assert [one["stepped"] for one in client.of("delta") if one["stepped"]] == [[handle]]

    on_nodes(test, "n1", "n2", turn=noting)
