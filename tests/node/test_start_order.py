"""What is ready before the first turn, and which message goes first."""

import asyncio

import pytest

from actors.delivery import Nak
from actors.runtime import SeatRuntime
from actors.watchdog import Watchdog
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.queue.decode import PARTITION_KEY, read
from crewlet.company import parse_company
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import TaskAssigned
from crewlet.node import Node
from crewlet.topics import inbox
from tests.node.operated import COMPANY, Operated, on_nodes


@pytest.mark.real
@pytest.mark.field("D7")
def test_the_watchdog_is_armed_before_the_seats_start(monkeypatch) -> None:
    order, start = [], SeatRuntime.start
    monkeypatch.setattr(Watchdog, "arm", lambda self: order.append("watchdog"))
    monkeypatch.setattr(SeatRuntime, "start", lambda self: order.append("seats") or start(self))

    async def play() -> None:
        broker = MemoryBroker().client("n")
        company = parse_company(COMPANY)
        async with Node(company, turn=print, broker=broker, web=False, admin=False, watchdog=True):
            assert order == ["watchdog", "seats"]

    asyncio.run(play())


@pytest.mark.field("D4")
def test_new_mail_does_not_wait_for_the_retries_of_a_failing_conversation(monkeypatch) -> None:
    monkeypatch.setattr("crewlet.node.seats.factory.read_tasks_apart", read)  # so they form batches
    turns = []

    async def turn(turn):
        turns.append(turn.conversation.partition_key)
        if turns[-1] == "failing":
            await asyncio.sleep(1)
            return Nak("always")
        return None

    async def test(operated: Operated) -> None:
        node = operated.node

        async def send(key: str) -> None:
            event = Event.new(
                types.TASK_ASSIGNED,
                at=node.clock.now(),
                trace=Trace.root(),
                payload={PARTITION_KEY: key},
                body=TaskAssigned(handle="dev", text=key),
            )
            await node.queue.publish(inbox("dev"), event)

        await operated.one("seat.pause", handle="dev")
        for key in [*["failing"] * 100, "other"]:
            await send(key)
        await operated.one("seat.resume", handle="dev")
        await asyncio.sleep(30)
        assert turns.index("other") <= 5  # 100 messages are five turns of 20
        before = len(turns)
        await send("late")
        await asyncio.sleep(5)
        assert turns.index("late") <= before + 1

    on_nodes(test, turn=turn)
