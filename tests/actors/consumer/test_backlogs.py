"""A leased mailbox that skips conversations, on a log with stale replicas and failing calls."""

import asyncio
import random
import tracemalloc
from collections import Counter

import pytest

from actors.delivery import (
    BatchOptions,
    Delivery,
    Done,
    FreeRequeue,
    Partition,
    ReceivedMessage,
    Retry,
)
from actors.machines import next_turn
from tests.guards.virtual import virtual
from tests.testing.conformance.scripted_log import MAILBOX, ScriptedLog, Storage


class Inbox:
    """A mailbox and its current owner. `names` has the conversation at each position."""

    def __init__(self):
        self.storage = Storage()
        self.names = {}
        self.epoch = 0
        self.log = None

    async def take_over(self):
        if self.log is not None:
            self.log.leased.close()
        self.epoch += 1
        self.log = ScriptedLog(self.storage)
        self.log.announce()
        self.attachment = await self.log.leased.attach(MAILBOX, self.epoch)

    def send(self, names):
        for name in names:
            self.names[self.storage.publish()] = name
        if self.log is not None:
            self.log.announce()

    def read(self, delivery):
        if (name := self.names[delivery.position]) == "!":
            raise ValueError("corrupt")
        return ReceivedMessage(delivery, "", name, None, None, name)

    async def fetch(self, most, skipped="", wait_s=0):
        self.attachment.box.skip(frozenset(skipped), self.read)
        return await self.log.leased.fetch(self.attachment, most, wait_s)

    def settle(self, deliveries, verdict):
        if verdict == Done():
            self.storage.settled.update(one.position for one in deliveries)
        self.log.leased.say([(one, verdict) for one in deliveries])

    def text(self, deliveries):
        return "".join(self.names[one.position] for one in deliveries)


async def inbox_of(names):
    inbox = Inbox()
    inbox.send(names)
    await inbox.take_over()
    return inbox


@virtual
async def test_two_backlogs_each_go_on_by_themselves_and_no_purge_takes_a_skipped_message():
    inbox = await inbox_of("a" * 150 + "b" * 150 + "!c")
    others = await inbox.fetch(10, "ab")
    second = await inbox.fetch(10, "a")
    assert (inbox.text(others), inbox.text(second)) == ("!c", "b" * 10)
    inbox.settle([*others, *second], Done())
    await asyncio.sleep(5)
    assert len(inbox.storage.stored) == 290 and not inbox.storage.errors
    assert [one.position for one in await inbox.fetch(3)] == [2, 4, 6]


@virtual
async def test_a_new_conversation_gets_a_place_beside_a_backlog_that_is_read_again():
    inbox = await inbox_of("a" * 50)
    assert await inbox.fetch(10, "a") == []
    inbox.send("ab")
    assert inbox.text(await inbox.fetch(5)) == "aaaab"


@virtual
async def test_the_retries_of_a_skipped_conversation_stay_back_and_others_pass_its_backlog():
    inbox = await inbox_of("aab" + "a" * 30)
    inbox.settle(await inbox.fetch(3), Retry(1.0))
    assert inbox.text(await inbox.fetch(10, "a", wait_s=5)) == "b"
    assert await inbox.fetch(10, "a", wait_s=5) == []
    assert [one.count for one in await inbox.fetch(100)] == [1] * 30
    assert [one.count for one in await inbox.fetch(100)] == [2, 2]
    assert not inbox.storage.errors


@virtual
async def test_a_backlog_that_was_deleted_is_given_up():
    inbox = await inbox_of("aaa")
    assert await inbox.fetch(10, "a") == []
    inbox.storage.history.append((inbox.storage.last, ()))
    assert await inbox.fetch(10, wait_s=60) == []
    inbox.send("a")
    assert [one.position for one in await inbox.fetch(10, wait_s=1)] == [8]
    assert not inbox.storage.errors


@pytest.mark.certifies(3981)
@virtual
async def test_memory_does_not_grow_with_a_backlog():
    async def kept(count):
        inbox = Inbox()
        inbox.names = dict.fromkeys(range(1, count + 1), "a") | {count + 1: "b"}
        inbox.storage.history = [(count + 1, tuple(inbox.names))]
        await inbox.take_over()
        tracemalloc.start()
        try:
            assert inbox.text(await inbox.fetch(10, "a")) == "b"
            return tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()

    assert await kept(3000) < await kept(300) + 8 * 2000


@pytest.mark.certifies(3981)
@pytest.mark.parametrize("first", [0, pytest.param(40, marks=pytest.mark.slow)])
@virtual
async def test_each_conversation_keeps_its_order_and_its_attempts_under_faults(first):
    for seed in range(first, 40 + 10 * first):
        await walk(random.Random(seed))


async def walk(chance):
    inbox = await inbox_of("")
    done = set()
    held = []

    async def fetch(skipped, wait_s):
        for one in await inbox.fetch(chance.choice((1, 3, 20)), skipped, wait_s):
            assert one.count == 1
            name = inbox.names[one.position]
            had = done | {other.position for other in held}
            passed = [at for at, of in inbox.names.items() if of == name and at < one.position]
            assert had.issuperset(passed), f"{one.position} overtakes a message of {name}"
            held.append(one)

    def finish(deliveries):
        inbox.settle(deliveries, Done())
        done.update(one.position for one in deliveries)
        held[:] = [one for one in held if one not in deliveries]

    for _ in range(60):
        await asyncio.sleep(0.3)
        match chance.choices(("send", "fetch", "finish", "hold", "kill", "fault"), WEIGHTS)[0]:
            case "send":
                inbox.send(chance.choices("aaabbc", k=chance.choice((1, 5, 30))))
            case "fetch":
                await fetch(chance.sample("abc", chance.randrange(3)), chance.choice((0, 1)))
            case "finish":
                name = chance.choice("abc")
                finish([one for one in held if inbox.names[one.position] == name])
            case "hold":
                inbox.settle(held, FreeRequeue())
                held.clear()
            case "kill":
                await inbox.take_over()
                held.clear()
            case "fault":
                inbox.storage.lag = chance.choice((0, 2, 40))
                inbox.storage.faults[chance.choice(("read_fails", "remove_fails"))] += 1
    inbox.storage.faults = Counter()
    while len(done) < len(inbox.names):
        await fetch("", 60)
        assert held, "a message is lost"
        finish(list(held))
        await asyncio.sleep(0.3)
    assert not inbox.storage.errors


WEIGHTS = (3, 8, 4, 1, 1, 1)


def waiting(size=1, **counts):
    delivery = Delivery(MAILBOX, b"x" * size, 1, 1, "")
    return [
        Partition(name, (ReceivedMessage(delivery, "", name, None, None, name),))
        for name, count in counts.items()
        for _ in range(count)
    ]


@pytest.mark.parametrize(
    ("messages", "at_once", "can_skip_conversations", "room", "skipped"),
    [
        (waiting(a=100), 2, True, 99, "a"),
        (waiting(a=19, b=20), 2, True, 98, "b"),
        (waiting(a=100, b=99, c=98), 2, True, 0, "ab"),
        (waiting(a=19, b=19, c=19, d=19, e=19, f=19), 7, True, 94, ""),
        (waiting(8 * 2**20, a=8), 2, True, 99, "a"),
        (waiting(a=100), 1, True, 0, ""),
        (waiting(a=100), 2, False, 0, ""),
    ],
    ids=range(7),
)
def test_the_window_is_full_only_if_more_conversations_wait_than_places_exist(
    messages, at_once, can_skip_conversations, room, skipped
):
    window = next_turn.window(
        messages, BatchOptions(at_once=at_once), can_skip_conversations=can_skip_conversations
    )
    assert window == next_turn.Window(room, frozenset(skipped))
