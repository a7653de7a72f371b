"""A turn skips writes and reads, and no reader, repeat or order is lost by that."""

import asyncio
import json
import string
from contextlib import AsyncExitStack
from random import Random

import pytest

from actors.delivery import Mailbox
from actors.machines.signals import Hold, Lift
from actors.node import INBOUND, ROUTER
from actors.system import LoopClock, run_virtual
from crewlet import Node, topics
from crewlet.broker.coordination.store import CLAIMS
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.events import Trace, decode, types
from crewlet.inbound import recent_deliveries
from crewlet.sources.skip_reasons import ALREADY_ACCEPTED

pytestmark = pytest.mark.slow

COMPANY = """
name: T
roles:
  - {name: Dev, handle: dev, contact: {github_login: octo-dev}}
  - {name: Ops, handle: ops, contact: {github_login: octo-ops}}
"""
UNSTORED = {topics.INBOUND: types.RAW_WEBHOOK, topics.reflect("dev"): types.TURN_COMPLETED}


class Scene:
    """Nodes on one in-memory broker. `stored` has the topic of every write."""

    def __init__(self, stack):
        self.stack, self.broker, self.turns, self.stored = stack, MemoryBroker(), [], []
        publish = self.broker.publish

        def noted(topic, body, message_id):
            self.stored.append(topic)
            return publish(topic, body, message_id)

        self.broker.publish = noted

    async def node(self, id="n1"):
        node = Node(
            parse_company(COMPANY),
            turn=self._turn,
            settings=NodeSettings(node=NodeIdentity(id=id)),
            broker=self.broker.client(id),
            clock=LoopClock(asyncio.get_running_loop()),
            web=False,
            admin=False,
        )
        await self.stack.enter_async_context(node)
        await asyncio.sleep(5)
        return node

    async def _turn(self, turn):
        self.turns += [(turn.seat.handle, event.body.split()[-1]) for event in turn.events]

    def events(self, kind):
        return [decode(body) for _, body in self.broker.recent(topics.event(kind), 100)]

    def skipped(self):
        return [one.value("delivery", str, "") for one in self.events(types.NOTIFICATION_SKIPPED)]


def post(node, delivery, *, to="dev", issue=1):
    person = {"login": "ann", "type": "User"}
    comment = {"id": ord(delivery), "body": f"@octo-{to} {delivery}", "user": person}
    payload = {
        "action": "created",
        "issue": {"number": issue, "title": "t", "user": person},
        "comment": comment,
        "repository": {"full_name": "acme/rocket"},
        "sender": person,
    }
    headers = {"x-github-event": "issue_comment", "x-github-delivery": delivery}
    return node.edge.accept("github", headers, json.dumps(payload).encode(), Trace.root())


def play(test):
    async def main():
        async with AsyncExitStack() as stack:
            await test(Scene(stack))

    run_virtual(main)


@pytest.mark.certifies(18, 19)
def test_listeners_subscribers_and_the_store_get_what_is_not_written():
    async def test(scene):
        node, heard, subscribed, recorded = await scene.node(), {}, {}, []
        other = scene.broker.client("other")
        await other.start()
        for topic in UNSTORED:
            await other.subscribe(
                topic, lambda at, body: subscribed.update({at: decode(body).type})
            )
        node.queue.add_listener(lambda topic, event: heard.update({topic: event.type}))
        node.queue.add_recorder(lambda event, body: recorded.append(event.type))
        assert await post(node, "a")
        await asyncio.sleep(5)
        assert scene.turns == [("dev", "a")]
        assert UNSTORED.keys().isdisjoint(scene.stored)
        assert not await node.broker.store.list(CLAIMS)
        assert subscribed == {topics.INBOUND: types.RAW_WEBHOOK}
        assert heard[topics.INBOUND] == types.RAW_WEBHOOK
        assert recorded.count(types.AGENT_TURN_COMPLETED) == 1
        assert types.TURN_COMPLETED not in recorded  # the seat does not reflect

    play(test)


@pytest.mark.certifies(18, 28)
@pytest.mark.parametrize("topic", UNSTORED, ids=["webhook", "reflect"])
def test_a_new_mailbox_of_another_group_gets_the_next_event(topic):
    async def test(scene):
        node = await scene.node()
        await post(node, "a")
        await asyncio.sleep(0.2)
        await node.broker.ensure(audit := Mailbox(topic, "audit"))
        await post(node, "b", issue=2)
        await asyncio.sleep(5)
        assert [decode(one.body).type for one in await node.broker.peek(audit, 9)] == [
            UNSTORED[topic]
        ]

    play(test)


@pytest.mark.certifies(127, 130)
@pytest.mark.parametrize("after_s", [1, 280])
@pytest.mark.parametrize("at", ["same", "peer", "newcomer", "successor", "survivor", "full"])
def test_a_repeat_is_skipped_on_any_node_for_five_minutes(at, after_s, monkeypatch):
    if at == "full":
        monkeypatch.setattr(recent_deliveries, "MAX_IN_MEMORY", 0)

    async def test(scene):
        first = second = await scene.node()
        if at in ("peer", "survivor"):
            second = await scene.node("n2")
            await post(second, "w", issue=9)
        await post(first, "a")
        await post(first, "b", to="ops")  # ops follows now, and the repeat must not wake it
        await asyncio.sleep(after_s)
        if at in ("successor", "survivor"):
            await first.stop()
        if at in ("newcomer", "successor"):
            second = await scene.node("n2")
        before = list(scene.turns)
        assert not await post(second, "a")
        await asyncio.sleep(5)
        assert scene.turns == before and scene.skipped() == ["a"]
        deliveries = [one.value("delivery", str, "") for one in scene.events("inbound_delivery")]
        assert deliveries.count("a") == 1

    play(test)


@pytest.mark.certifies(127, 130)
def test_the_routers_mailbox_skips_a_repeat_of_a_delivery_without_a_claim():
    async def test(scene):
        node = await scene.node()
        await post(node, "a")
        await asyncio.sleep(200)
        await node.broker.ensure(Mailbox(topics.INBOUND, "audit"))
        await post(node, "a")
        await asyncio.sleep(5)
        assert scene.skipped() == ["a"] and not scene.events(types.TURN_TRIGGER_SKIPPED)

    play(test)


@pytest.mark.certifies(127, 130)
def test_of_two_requests_at_the_same_moment_one_is_skipped():
    async def test(scene):
        nodes = [await scene.node(), await scene.node("n2")]
        await asyncio.gather(*(post(node, "a") for node in nodes))
        await asyncio.sleep(5)
        assert scene.turns == [("dev", "a")] and scene.skipped() == ["a"]

    play(test)


@pytest.mark.certifies(127, 130)
@pytest.mark.parametrize("steps", range(0, 24, 3))
def test_a_repeat_that_races_with_its_queued_twin_is_skipped_once(steps):
    async def test(scene):
        queuing, direct = await scene.node(), await scene.node("n2")
        queuing.edge.direct = None
        await post(queuing, "a", to="none")  # wakes no seat, so no skip is about a seat
        for _ in range(steps):
            await asyncio.sleep(0)
        await post(direct, "a", to="none")
        await asyncio.sleep(5)
        reasons = [one.value("reason", str, "") for one in scene.events(types.NOTIFICATION_SKIPPED)]
        assert reasons.count(ALREADY_ACCEPTED) == 1

    play(test)


def test_a_webhook_does_not_overtake_a_queued_one_of_its_conversation():
    async def test(scene):
        node = await scene.node()
        await post(node, "w", issue=9)
        await node.runtime.brake(ROUTER, INBOUND, Hold("test"))
        await post(node, "a")
        await asyncio.sleep(5)
        assert scene.turns == [("dev", "w")]  # a hold on the router also stops routing in requests
        node.edge.direct._is_open = lambda: asyncio.sleep(0, True)  # the router is only behind
        await post(node, "b")
        await post(node, "c", issue=2)
        await asyncio.sleep(5)
        assert scene.turns == [("dev", "w"), ("dev", "c")]
        await node.runtime.brake(ROUTER, INBOUND, Lift("test"))
        await asyncio.sleep(5)
        scene.stored.clear()
        await post(node, "d")
        await asyncio.sleep(5)
        assert [text for _, text in scene.turns] == list("wcabd")
        assert topics.INBOUND not in scene.stored

    play(test)


@pytest.mark.certifies(129)
def test_a_webhook_that_cannot_be_routed_is_queued():
    async def test(scene):
        node = await scene.node()
        scene.broker.shelves.down = True
        assert await post(node, "a")
        scene.broker.shelves.down = False
        await asyncio.sleep(60)
        assert scene.turns == [("dev", "a")] and topics.INBOUND in scene.stored

    play(test)


@pytest.mark.certifies(89)
def test_the_next_owner_finds_old_rows_after_it_has_listed_the_ledger():
    async def test(scene):
        node = await scene.node()
        await post(node, "a")
        await asyncio.sleep(400)
        await node.stop()
        node = await scene.node("n2")
        for number, delivery in enumerate("bcde", 2):
            await post(node, delivery, issue=number)
            await asyncio.sleep(2)
        await post(node, "a")
        await asyncio.sleep(5)
        assert [text for _, text in scene.turns] == list("abcde")
        assert len(scene.events(types.TURN_TRIGGER_SKIPPED)) == 1

    play(test)


def test_a_known_conversation_keeps_its_followers_on_a_node_that_has_not_met_it():
    async def test(scene):
        await post(await scene.node(), "a")
        await post(await scene.node("n2"), "b", to="ops")
        await asyncio.sleep(5)
        assert sorted(scene.turns) == [("dev", "a"), ("dev", "b"), ("ops", "b")]

    play(test)


@pytest.mark.certifies(130, 163)
@pytest.mark.sampled(every=12)
@pytest.mark.parametrize("seed", range(24))
def test_accepted_webhooks_run_once_under_faults(seed):
    """The sender repeats what got no answer. Requests are cut at a random step of their routing."""
    chance, deliveries = Random(seed), string.ascii_letters[:25]

    async def send(scene, node, delivery):
        request = asyncio.create_task(post(node, delivery, issue=1 + ord(delivery) % 3))
        for _ in range(chance.randrange(12)):
            await asyncio.sleep(0)
        fault = chance.choice(["none"] * 4 + ["cut", "store", "broker"])
        if fault == "cut":
            request.cancel()
        elif fault != "none":
            part = scene.broker.shelves if fault == "store" else scene.broker
            part.down = True
            await asyncio.sleep(chance.choice([0.01, 0.5, 3]))
            part.down = False
        await asyncio.wait({request})
        return not request.cancelled() and request.exception() is None

    async def test(scene):
        node = await scene.node()
        for number, delivery in enumerate(deliveries):
            while not await send(scene, node, delivery) or chance.random() < 0.2:
                pass
            await asyncio.sleep(chance.choice([0, 0.05, 6]))
            if chance.random() < 0.1:
                await node.stop()
                node = await scene.node(f"n{number + 2}")
        await asyncio.sleep(120)
        assert sorted(text for _, text in scene.turns) == sorted(deliveries)
        recorded = [one.value("delivery", str, "") for one in scene.events(types.INBOUND_DELIVERY)]
        assert sorted(recorded) == sorted(deliveries)

    play(test)
