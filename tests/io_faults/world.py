"""The nodes of one story, on one in-memory broker, and the checks that end each story."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime

import msgspec
from structlog.testing import capture_logs

from actors.fleet.lease import NODE, SEAT
from actors.ports import BrokerError
from actors.system import LoopClock, run_virtual
from crewlet import Node
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.errors import PublishUnknown, StoreUnavailable
from crewlet.features.spending.budgets.account import Account
from crewlet.features.spending.budgets.store import BUDGETS
from crewlet.node.timer_rows import TIMERS
from tests.io_faults.calls import Calls, Fault

BEGIN = datetime(2026, 1, 1, 23, 58, tzinfo=UTC)
"""Two minutes before the budgets of a new day."""

PATIENCE_S = 300
"""For each wait of a story. It is shorter than the ack window, and than any sweep."""

SECRET = "signing-secret-8f742231b10e8888"


class World:
    """`observer` is a client whose calls never fail."""

    def __init__(self, calls: Calls) -> None:
        self.calls = calls
        self.clock = LoopClock(asyncio.get_running_loop(), BEGIN)
        self.broker = MemoryBroker(now=self.clock.now)
        self.observer = self.broker.client("observer")
        self.nodes: list[Node] = []

    async def start(self, id: str, company: str, turn=None) -> Node:
        """Start a node, and once more if that fails, as a service manager would."""

        async def start() -> Node:
            client = self.broker.client(id)
            self.calls.watch(client)
            node = Node(
                parse_company(company, env={"SECRET": SECRET}),
                turn=turn,
                settings=NodeSettings(node=NodeIdentity(id=id)),
                broker=client,
                clock=self.clock,
                web=False,
                admin=False,
            )
            await node.start()
            return node

        self.nodes.append(node := await self.repeated(start))
        return node

    async def stop(self, node: Node) -> None:
        self.nodes.remove(node)
        await node.stop()

    async def kill(self, node: Node) -> None:
        """Nothing that the node does from now on reaches the broker."""
        node.broker.crash()
        await node.drain(0)
        await self.stop(node)

    async def repeated[T](self, call: Callable[[], Awaitable[T]]) -> T:
        """Repeat a user's call once, after an error that the docs call safe to repeat."""
        failures = self.calls.failures
        try:
            return await call()
        except BrokerError, PublishUnknown, StoreUnavailable:
            if self.calls.failures == failures:
                raise
        await asyncio.sleep(self.calls.fault_left_s + 1)
        return await call()

    async def until(self, what: str, holds: Callable[[], object]) -> None:
        for _ in range(PATIENCE_S):
            if holds():
                return
            await asyncio.sleep(1)
        raise AssertionError(f"waited {PATIENCE_S} s until {what}")

    async def accounts(self) -> list[Account]:
        rows = await self.observer.store.list(BUDGETS)
        return [msgspec.json.decode(row.value, type=Account) for row in rows]

    async def comes_to_rest(self) -> None:
        for _ in range(PATIENCE_S):
            if not (left := [one async for one in self._left_behind()]):
                return
            await asyncio.sleep(1)
        raise AssertionError(f"left behind: {'; '.join(left)}")

    async def _left_behind(self):
        if self.calls.fault_left_s:
            yield "the fault itself"
        for box in await self.observer.list("crewlet.>"):
            if box.waiting or box.in_flight:
                yield f"messages in {box.mailbox.topic}"
        for letter in await self.observer.dead_letters(10):
            yield f"a dead letter: {letter.reason}"
        for row in await self.observer.store.list(TIMERS):
            yield f"the timer {row.key}"
        for account in await self.accounts():
            if any(reservation.amount.tokens for reservation in account.reservations.values()):
                yield "a reservation in a budget"
        for node in self.nodes:
            if node.turns.free_slots != node.turns.slots or node.turns.all_running():
                yield f"a slot of {node.node_id}"
        owners = await self.owners()
        running = {node.node_id: node for node in self.nodes}
        for resource, owner in owners.items():
            if owner not in running:
                yield f"the lease {resource} of {owner}"
        for seat in self.nodes[0].company.agents():
            node = running.get(owners.get(SEAT + seat.handle))
            described = node and await node.runtime.describe(seat.handle)
            if not described:
                yield f"{seat.handle} without a node"
            for box in described.boxes if described else ():
                if box.holds or box.quiesced or box.paused or box.deferred or not box.attached:
                    yield f"a hold on {seat.handle}: {box}"

    async def owners(self) -> dict[str, str]:
        """The node of each lease that is in force. The end of a session ends those under it."""
        rows = [row for row in await BucketLeases(self.observer.store).list() if not row.released]
        sessions = {(row.node, row.epoch) for row in rows if row.resource.startswith(NODE)}
        return {row.resource: row.node for row in rows if (row.node, row.session) in sessions}


Story = Callable[[World], Awaitable[None]]


def play(story: Story, fault: Fault | None = None, show=lambda line: None) -> Calls:
    """Play the story to its end, and stop its nodes. Raises AssertionError for what is wrong."""
    calls = Calls(fault)
    unhandled = []

    async def main() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, about: unhandled.append(about))
        world = World(calls)
        await world.observer.start()
        try:
            await story(world)
            await world.comes_to_rest()
            assert not any(node.stopping.is_set() for node in world.nodes), "a node has given up"
        except BaseException:
            for node in list(world.nodes):
                await world.kill(node)
            raise
        failures = calls.failures
        for node in list(world.nodes):
            await world.stop(node)
        is_cut_off = calls.failures > failures and calls.is_outage  # its leases must lapse
        assert not (owners := await world.owners()) or is_cut_off, f"leases are left: {owners}"
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        assert not tasks, f"tasks after the stop: {tasks}"

    random.seed(0)  # the jitter of retries, so that each run makes the same calls up to its fault
    with capture_logs() as logs:
        try:
            run_virtual(main)
        finally:
            for line in logs:
                show(line)
    unhandled += [line for line in logs if line.get("exc_info")]
    assert not unhandled, f"unhandled: {unhandled}"
    return calls
