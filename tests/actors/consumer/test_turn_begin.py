"""The runtime calls `begin` before each turn, so a crash counts only for turns that ran."""

import asyncio

import pytest

from actors.consumer.leased_mailboxes import ISOLATE_AFTER
from actors.consumer.seat import INBOX
from actors.delivery import MAX_DELIVERIES, Ack, Nak, ReceivedMessage
from actors.machines import signals
from actors.machines.retry_policy import PROCESS_DIED
from actors.node import NodeSpec
from actors.ports import ConsumerSpec
from actors.runtime import SeatRuntime
from actors.system import LoopClock, run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker

SLOW_S = 600.0


class Wrapper:
    """A wrapper around a built-in broker."""

    def __init__(self, client):
        self._client = client

    def __getattr__(self, name):
        return getattr(self._client, name)


class Processes:
    """Runs one process after another on one broker. A message's text says what its turn does."""

    def __init__(self, *seats, wrap=lambda client: client):
        self.broker = MemoryBroker()
        self.admin = self.broker.client("admin")
        self.seats = seats
        self.wrap = wrap
        self.epoch = 0
        self.turns = []
        self.finished = {}

    async def send(self, handle, *texts):
        await self.admin.start()
        for seat in self.seats:
            for mailbox in mailboxes(seat):
                await self.admin.ensure(mailbox)
        for text in texts:
            await self.admin.publish(topics.inbox(handle), text.encode(), message_id=text)

    async def start(self):
        self.epoch += 1
        self.client = self.broker.client(f"n{self.epoch}")
        self.crashed = asyncio.Event()
        await self.client.start()
        spec = NodeSpec(self.wrap(self.client), epoch=self.epoch)
        self.runtime = SeatRuntime(spec, clock=LoopClock(asyncio.get_running_loop()))
        await self.runtime.start()
        await asyncio.gather(*map(self.attach, self.seats))

    async def attach(self, seat):
        names = (INBOX, "control", "reflect")
        await self.runtime.consumer(seat, *names)
        for name, box in zip(names, mailboxes(seat), strict=True):
            await self.runtime.attach(seat, name, ConsumerSpec(box, read, self.run))

    async def kill(self):
        self.client.crash()
        await self.runtime.stop()

    async def restart_until_stable(self):
        """Restart after each crash, until a process lives for longer than a slow turn."""
        for _ in range(MAX_DELIVERIES + 1):
            await self.start()
            try:
                await asyncio.wait_for(self.crashed.wait(), 2 * SLOW_S)
            except TimeoutError:
                return
            finally:
                await self.kill()
        raise AssertionError("the crashes do not end")

    async def run(self, partition):
        self.turns.append((partition.key, partition.attempt))
        await asyncio.sleep(SLOW_S if partition.key.startswith("slow") else 1.0)
        if partition.key == "poison":
            self.client.crash()
            self.crashed.set()
            await asyncio.Event().wait()
        if partition.key.startswith("failing"):
            return Nak("it always fails")
        self.finished[partition.key] = partition.attempt
        return Ack()

    def attempts(self, text):
        return [attempt for key, attempt in self.turns if key == text]

    async def dead_letters(self):
        return [(one.body.decode(), one.reason) for one in await self.admin.dead_letters(100)]


def mailboxes(seat):
    return topics.inbox_of(seat), topics.control_of(seat), topics.reflect_of(seat)


def read(delivery):
    text = delivery.body.decode()
    return ReceivedMessage(delivery, text, text, float(delivery.position), None)


@pytest.mark.certifies(286)
def test_a_crash_counts_only_the_running_partition():
    async def main():
        node = Processes("dev")
        await node.send("dev", "done", "slow", "next", "last")
        await node.start()
        await asyncio.sleep(5)
        assert len(await node.runtime.in_flight()) == 3
        await node.kill()
        await node.restart_until_stable()
        assert node.turns == [("done", 1), ("slow", 1), ("slow", 2), ("next", 1), ("last", 1)]

    run_virtual(main)


@pytest.mark.certifies(43, 286)
@pytest.mark.parametrize("seats", [("dev", "ops"), ("ops", "dev")])
def test_a_crash_loop_leaves_the_slow_turn_of_another_seat_its_attempts(seats):
    async def main():
        node = Processes(*seats)
        await node.send("dev", "poison")
        await node.send("ops", "slow")
        await node.restart_until_stable()
        assert node.attempts("poison") == list(range(1, MAX_DELIVERIES + 1))
        assert await node.dead_letters() == [("poison", PROCESS_DIED)]
        assert node.finished == {"slow": ISOLATE_AFTER + 1}

    run_virtual(main)


@pytest.mark.certifies(43, 291)
def test_a_crash_loop_ends_behind_a_wrapper_that_forwards_begin():
    async def main():
        node = Processes("dev", wrap=Wrapper)
        await node.send("dev", "poison", "next")
        await node.restart_until_stable()
        assert node.attempts("poison") == list(range(1, MAX_DELIVERIES + 1))
        assert await node.dead_letters() == [("poison", PROCESS_DIED)]
        assert list(node.finished) == ["next"]

    run_virtual(main)


async def waiting_in_begin():
    """Return a node on which the turn of `ops` waits for the isolated turn of `dev`."""
    node = Processes("dev", "ops")
    await node.send("dev", "slow dev")
    await node.send("ops", "slow ops")
    for _ in range(ISOLATE_AFTER):
        await node.start()
        await asyncio.sleep(5)
        await node.kill()
    node.turns.clear()
    await node.start()
    await asyncio.sleep(5)
    assert [key for key, _ in node.turns] == ["slow dev"]
    assert (await inbox_state(node, "ops")).running == "slow ops"
    return node


async def inbox_state(node, seat):
    return next(box for box in (await node.runtime.describe(seat)).boxes if box.box == INBOX)


@pytest.mark.parametrize(
    ("stop", "resume"),
    [
        (signals.Hold("operator"), signals.Lift("operator")),
        (signals.Quiesce(), signals.Unquiesce()),
    ],
)
def test_a_hold_while_begin_waits_requeues_at_once_and_starts_no_handler(stop, resume):
    async def main():
        node = await waiting_in_begin()
        await node.runtime.brake("ops", INBOX, stop)
        await asyncio.sleep(1)
        assert (await inbox_state(node, "ops")).in_flight == 0
        await asyncio.sleep(2 * SLOW_S)
        assert node.attempts("slow ops") == []
        await node.runtime.brake("ops", INBOX, resume)
        await asyncio.sleep(SLOW_S + 1)
        assert list(node.finished) == ["slow dev", "slow ops"]
        await node.kill()

    run_virtual(main)


def test_a_drain_while_begin_waits_starts_no_handler():
    async def main():
        node = await waiting_in_begin()
        drained = await node.runtime.drain(3 * SLOW_S)
        assert (drained.cut, drained.stuck) == ((), ())
        assert node.attempts("slow ops") == []
        await node.kill()
        await node.restart_until_stable()
        assert list(node.finished) == ["slow dev", "slow ops"]

    run_virtual(main)


def test_a_drain_that_times_out_does_not_report_a_turn_that_never_started():
    async def main():
        node = await waiting_in_begin()
        assert (await node.runtime.drain(5.0)).cut == (("dev", "slow dev"),)
        await node.kill()

    run_virtual(main)


@pytest.mark.certifies(285)
def test_forty_failing_messages_do_not_delay_a_good_one():
    async def main():
        node = Processes("dev")
        await node.send("dev", *(f"failing {n}" for n in range(40)))
        await node.start()
        await asyncio.sleep(100.5)
        before = len(node.turns)
        assert before > 80, "the seat is busy with retries"
        await node.send("dev", "good")
        await asyncio.sleep(2)
        assert node.turns[before] == ("good", 1) and node.finished == {"good": 1}
        await node.kill()

    run_virtual(main)
