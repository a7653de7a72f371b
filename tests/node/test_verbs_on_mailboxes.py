"""Verbs that show or change a seat's mailbox give the same result on its owner and elsewhere."""

import asyncio

import pytest

from actors.delivery import MAX_DELIVERIES
from tests.node.operated import on_nodes

pytestmark = pytest.mark.slow

on_both_nodes = pytest.mark.parametrize("asked", ["owner", "other"])


class Dev:
    """The seat `dev` on two nodes. A message's text says what its turn does."""

    def __init__(self, asked):
        self.asked = asked
        self.turns = []
        self.broken = True

    def play(self, test):
        async def main(*nodes):
            at = nodes[0].node.fleet.owner_of("dev")
            self.owner, other = sorted(nodes, key=lambda one: one.node.node_id != at)
            self.node = self.owner if self.asked == "owner" else other
            await test()

        on_nodes(main, "n1", "n2", turn=self.turn)

    async def turn(self, turn):
        text = turn.events[0].body
        self.turns.append((text, turn.attempt))
        await asyncio.sleep(20 if text == "slow" else 0.01)
        if text == "failing" and self.broken:
            raise RuntimeError("broken")

    async def send(self, *texts):
        for text in texts:
            await self.node.node.send("dev", text)
            await asyncio.sleep(0.1)

    async def do(self, verb, **args):
        return await self.node.one(verb, handle="dev", **args)

    async def counts(self):
        (row,) = (row for row in await self.node.ask("seats") if row["handle"] == "dev")
        return row["waiting"], row["in_flight"]

    async def peeked(self):
        return [row["handed_out"] for row in await self.node.ask("inbox.peek", handle="dev")]

    async def why(self):
        return {row["code"] for row in await self.node.ask("why", handle="dev")}

    async def in_flight(self):
        rows = await self.node.ask("on", node=self.owner.node.node_id, verb="inflight", args={})
        return [(row["handle"], row["count"]) for row in rows]


@on_both_nodes
def test_listings_show_a_running_turn_and_the_messages_behind_it(asked):
    dev = Dev(asked)

    async def test():
        await dev.send("done", "slow", "next", "last")
        assert await dev.counts() == (2, 1)
        assert await dev.peeked() == [True, False, False]
        assert await dev.in_flight() == [("dev", 1)]
        assert await dev.why() == {"working", "mail"}
        await asyncio.sleep(30)
        assert (await dev.counts(), await dev.peeked(), await dev.in_flight()) == ((0, 0), [], [])
        assert await dev.why() == {"idle"}

    dev.play(test)


@on_both_nodes
def test_listings_show_a_retry_and_not_what_was_settled_behind_it(asked):
    dev = Dev(asked)

    async def test():
        await dev.send("failing", "done")
        assert dev.turns == [("failing", 1), ("done", 1)]
        assert (await dev.counts(), await dev.peeked()) == ((0, 1), [True])
        assert await dev.in_flight() == []
        assert await dev.why() == {"retry", "mail"}

    dev.play(test)


@on_both_nodes
def test_detach_and_attach_keep_the_messages_and_their_attempts(asked):
    dev = Dev(asked)

    async def test():
        await dev.send("failing")
        assert (await dev.do("seat.detach"))["changed"]
        await dev.send("new")
        await asyncio.sleep(60)
        assert (await dev.counts(), await dev.peeked()) == ((1, 1), [True, False])
        assert "detached" in await dev.why()
        dev.broken = False
        assert (await dev.do("seat.attach"))["changed"]
        await asyncio.sleep(5)
        assert dev.turns == [("failing", 1), ("new", 1), ("failing", 2)]
        assert await dev.counts() == (0, 0)

    dev.play(test)


@on_both_nodes
@pytest.mark.parametrize("detached_s", [0, 30])
def test_a_turn_that_outlives_a_detach_is_settled_once(asked, detached_s):
    dev = Dev(asked)

    async def test():
        await dev.send("slow", "next")
        await dev.do("seat.detach")
        await asyncio.sleep(detached_s)
        assert await dev.counts() == (1, 0 if detached_s else 1)
        await dev.do("seat.attach")
        await asyncio.sleep(30)
        assert dev.turns == [("slow", 1), ("next", 1)]
        assert await dev.counts() == (0, 0)

    dev.play(test)


@on_both_nodes
@pytest.mark.parametrize("running", [(), ("slow",)])
def test_delete_removes_all_messages_and_attach_starts_empty(asked, running):
    dev = Dev(asked)

    async def test():
        await dev.send("failing", *running)
        await dev.do("seat.hold")
        await dev.send("waiting")
        note = (await dev.do("seat.delete", yes="dev"))["note"]
        assert note.startswith(f"{2 + len(running)} messages are gone")
        assert await dev.peeked() == []
        await dev.do("seat.attach")
        dev.turns.clear()
        await dev.send("one", "two", "three")
        if asked != "owner":
            await asyncio.sleep(1)  # another node counts a settled message until its purge
        assert await dev.counts() == (3 * len(running), 0)
        await asyncio.sleep(60)
        assert dev.turns == [("one", 1), ("two", 1), ("three", 1)]
        assert (await dev.counts(), await dev.in_flight()) == ((0, 0), [])

    dev.play(test)


@on_both_nodes
def test_a_replayed_dead_letter_starts_with_its_first_attempt(asked):
    dev = Dev(asked)

    async def test():
        await dev.send("failing")
        await asyncio.sleep(700)
        (letter,) = await dev.node.ask("dlq.list")
        assert letter["deliveries"] == len(dev.turns) == MAX_DELIVERIES
        assert (await dev.counts(), await dev.peeked()) == ((0, 0), [])
        dev.broken = False
        assert (await dev.node.one("dlq.replay", ids=[letter["id"]]))["replayed"]
        await asyncio.sleep(5)
        assert dev.turns[MAX_DELIVERIES:] == [("failing", 1)]
        assert (await dev.node.ask("dlq.list"), await dev.counts()) == ([], (0, 0))

    dev.play(test)
