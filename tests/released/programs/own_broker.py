"""A third-party broker: it passes the conformance suites, and a node runs on it.

The broker has exactly the methods and parameters of the port, and leases no
mailbox. It keeps its messages in a MemoryBroker, which the caller cannot reach.
"""

import asyncio
from collections import Counter

from support import until

import crewlet
from actors.delivery import Dead, Done, Requeue, Retry
from actors.fleet.lease import Fence
from actors.ports import PUBLISH_S, PULL_LIFETIME_S
from actors.system import LoopClock
from crewlet import logs, topics
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.port import CompanyBroker
from crewlet.company import parse_company
from crewlet.coordination import Store
from crewlet.testing import MemoryHarness, run_virtual
from crewlet.testing.conformance import broker_cases, queue_cases, store_cases


class MyAttachment:
    def __init__(self, mailbox, epoch, inner):
        self.mailbox, self.epoch, self._inner = mailbox, epoch, inner


class MySubscription:
    def __init__(self, inner):
        self._inner = inner

    async def close(self):
        await self._inner.close()


class MyStore:
    def __init__(self, inner):
        self._inner = inner

    async def get(self, bucket, key):
        return await self._inner.get(bucket, key)

    async def create(self, bucket, key, value):
        return await self._inner.create(bucket, key, value)

    async def update(self, bucket, key, value, revision):
        return await self._inner.update(bucket, key, value, revision)

    async def put(self, bucket, key, value):
        return await self._inner.put(bucket, key, value)

    async def delete(self, bucket, key):
        await self._inner.delete(bucket, key)

    async def list(self, bucket, prefix=""):
        return await self._inner.list(bucket, prefix)

    async def watch(self, bucket, prefix, heard):
        return MySubscription(await self._inner.watch(bucket, prefix, heard))

    async def record(self, bucket, rows, fence):
        assert isinstance(fence, Fence)
        await self._inner.record(bucket, rows, fence)


def known(verdicts, *kinds):
    assert all(isinstance(verdict, kinds) for _, verdict in verdicts), verdicts
    return verdicts


class MyBroker:
    backend = "mine"

    def __init__(self, inner):
        self._inner = inner
        self.store: Store = MyStore(inner.store)

    @property
    def connected(self):
        return self._inner.connected

    async def start(self):
        await self._inner.start()

    async def stop(self):
        await self._inner.stop()

    async def ensure(self, mailbox):
        return await self._inner.ensure(mailbox)

    async def attach(self, mailbox, epoch):
        return MyAttachment(mailbox, epoch, await self._inner.attach(mailbox, 0))

    async def begin(self, deliveries):
        """Each mailbox has a consumer, which counts a delivery when it hands it out."""

    async def fetch(self, attachment, most, wait_s):
        return await self._inner.fetch(attachment._inner, most, wait_s)

    async def recall(self, attachment):
        await self._inner.recall(attachment._inner)

    async def settle(self, verdicts):
        await self._inner.settle(known(verdicts, Done, Retry, Requeue, Dead))

    def say(self, verdicts):
        self._inner.say(known(verdicts, Done, Retry))

    async def release(self, attachment):
        await self._inner.release(attachment._inner)

    async def abandon(self, attachment):
        await self._inner.abandon(attachment._inner)

    async def reclaim(self, mailbox, keep=(), only=None):
        return await self._inner.reclaim(mailbox, keep, only)

    async def outstanding(self, mailbox):
        return await self._inner.outstanding(mailbox)

    async def sweep(self, mailbox):
        return await self._inner.sweep(mailbox)

    async def list(self, pattern):
        return await self._inner.list(pattern)

    async def delete(self, mailbox):
        return await self._inner.delete(mailbox)

    async def publish(self, topic, body, *, message_id, within_s=PUBLISH_S):
        return await self._inner.publish(topic, body, message_id=message_id, within_s=within_s)

    async def subscribe(self, pattern, handler):
        return MySubscription(await self._inner.subscribe(pattern, handler))

    async def serve(self, subject, answer):
        return MySubscription(await self._inner.serve(subject, answer))

    async def ask(self, subject, body, *, wanted, within_s):
        return await self._inner.ask(subject, body, wanted=wanted, within_s=within_s)

    async def recent(self, pattern, most):
        return await self._inner.recent(pattern, most)

    async def peek(self, mailbox, most):
        return await self._inner.peek(mailbox, most)

    async def dead_letters(self, limit):
        return await self._inner.dead_letters(limit)

    async def dead_letter(self, id):
        return await self._inner.dead_letter(id)

    async def drop_dead_letter(self, id):
        return await self._inner.drop_dead_letter(id)


class MyHarness:
    """The harness of the guide, for all three suites."""

    quiet_s = 0.15
    slack_s = 0.0

    def __init__(self):
        self._server, self._names, self._clients = MemoryBroker(), 0, []

    def name(self):
        self._names += 1
        return f"mine-{self._names}"

    async def client(self, *, started=True) -> CompanyBroker:
        client = MyBroker(self._server.client(f"client-{len(self._clients)}"))
        self._clients.append(client)
        if started:
            await client.start()
        return client

    async def down(self):
        self._server.down = True

    async def up(self):
        self._server.down = False

    async def close(self):
        await self.up()
        for client in self._clients:
            await client.stop()


def certify(case, make_harness):
    async def main():
        harness = make_harness()
        try:
            await case.run(harness)
        except BaseException as error:
            error.add_note(f"in the case {case.name}, contract lines {case.lines}")
            raise
        finally:
            await harness.close()

    run_virtual(main)


async def restart_with_messages_in_flight():
    company = parse_company("name: Acme\nroles: [{name: Developer, handle: dev}]")
    server, turns = MemoryBroker(), []

    def node_on(client, turn):
        options = {"web": False, "admin": False, "clock": LoopClock(asyncio.get_running_loop())}
        return crewlet.Node(company, turn=turn, broker=MyBroker(client), **options)

    async def hangs(turn):
        turns.append(turn.text)
        if turn.text == "in flight":
            await asyncio.Event().wait()

    async def works(turn):
        turns.append(turn.text)
        return crewlet.Nak("never works") if turn.text == "poison" else None

    killed = server.client("node-0")
    first = node_on(killed, hangs)
    await first.start()
    await first.send("dev", "done")
    await until(lambda: turns)
    await first.send("dev", "in flight")
    await until(lambda: len(turns) == 2)
    await first.send("dev", "waiting")
    killed.crash()

    client = server.client("node-0")
    async with node_on(client, works) as second:
        # Far sooner than the ack window of 30 minutes: the node has to reclaim the message.
        await until(lambda: len(turns) == 4, within_s=PULL_LIFETIME_S)
        assert turns == ["done", "in flight", "in flight", "waiting"], turns
        await second.send("dev", "poison")
        await asyncio.sleep(900)
        assert Counter(turns[4:]) == {"poison": 25}
        (letter,) = await client.dead_letters(10)
        assert (letter.mailbox, letter.deliveries) == (topics.inbox_of("dev"), 25)
        assert not await client.peek(topics.inbox_of("dev"), 10)
        assert not second.failed and not second.lost
    await first.stop()


logs.configure()
cases = [case for case in (*broker_cases, *store_cases, *queue_cases) if case.needs != "restart"]
assert len(cases) > 100
for case in cases:
    certify(case, MyHarness)
certify(broker_cases[0], MemoryHarness)
run_virtual(restart_with_messages_in_flight)
