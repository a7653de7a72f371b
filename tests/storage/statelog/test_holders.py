"""Reads and writes of a node without data, or with a copy that refuses, go to other nodes."""

import asyncio
import contextlib
import dataclasses
from datetime import timedelta
from unittest.mock import Mock

import msgspec
import pytest

from actors.system.clock import LoopClock
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.node.stores.holders import HolderLink
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SEAT, Author
from crewlet.storage.statelog.holders import wire
from crewlet.storage.statelog.holders.client import EXPIRES_S, READ_S
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import BadParams, ReadRefused, WriteRefused
from crewlet.storage.statelog.register import DomainSpec
from crewlet.storage.statelog.retention.rows import RetentionRows
from crewlet.storage.statelog.service import StateLogService
from crewlet.storage.statelog.trim import NodePosition
from crewlet.testing import run_virtual
from crewlet.testing.statelog.registers import (
    ADD,
    BUMP,
    GET,
    LIST,
    MULTIPLY,
    OLD_REGISTERS,
    REGISTERS,
    SET,
    SWAP,
    Amount,
    Key,
    Swap,
    Under,
)

DEV = Author(name="dev", role=SEAT, seat="dev", turn="t1")
SPEC = DomainSpec(name=REGISTERS.name, stream=REGISTERS.stream, barrier=topics.state_barrier)
LOG = REGISTERS.stream


class Peer:
    """One node's service and client."""

    def __init__(self, client, service, link):
        self.client, self.service, self.link = client, service, link

    @property
    def replica(self):
        return self.service.replica(REGISTERS.name)

    def lag(self):
        """Deliver no more records to this node."""
        for follower in self.client.logs._followers:
            follower.pause()

    def read(self, key="a", surface="seat", **freshness):
        return self.service.read(GET, Key(key), surface=surface, freshness=Freshness(**freshness))

    def write(self, command=BUMP, args=None, op_id=""):
        return self.service.write(command, args or Amount("a"), by=DEV, op_id=op_id)


class Fleet:
    def __init__(self, stack):
        self.broker, self.clock, self._stack = (
            MemoryBroker(),
            LoopClock(asyncio.get_running_loop()),
            stack,
        )

    async def node(self, id, *, lag=0, has_data=True, domain=REGISTERS, mode="normal"):
        """`lag` is what the node reports, which decides when it is asked."""
        client = self.broker.client(id)
        await client.start()

        def make(domain):
            return Replica(domain, client.logs, node_id=id, clock=self.clock)

        service = StateLogService([SPEC], make, clock=self.clock, has_data=has_data)
        link = HolderLink(service, client, id, mode)
        self._stack.push_async_callback(service.stop)
        self._stack.callback(client.crash)
        await service.run([domain])
        if has_data:
            row = NodePosition(
                node=id, identity="", generation=1, seq=0, applied_through=0, lag=lag
            )
            await RetentionRows(client.store).report(domain.name, row)
        return Peer(client, service, link)

    async def three(self):
        """The holder that is asked first, the second one, and a node without data."""
        second, first = await self.node("n1", lag=5), await self.node("n2")
        return first, second, await self.node("leaf", has_data=False)


def in_fleet(test):
    def run():
        async def main():
            async with contextlib.AsyncExitStack() as stack:
                await test(Fleet(stack))

        run_virtual(main)

    run.__name__ = test.__name__
    return run


async def replace_server(peer, id, answer):
    """Serve a holder's subject with `answer(data, real)`, where `real` is the holder's own."""
    await peer.link.stop()
    real = peer.link._server.answer
    await peer.client.serve(wire.subject_of(id), lambda data: answer(data, real))


@in_fleet
async def test_a_node_without_data_reads_and_writes_through_the_holder_with_least_lag(fleet):
    first, _, leaf = await fleet.three()
    written = await leaf.write(SET, Amount("a", 7, wake="ops"))
    assert (written.outcome, written.result) == ("applied", {"value": 7})
    assert await leaf.read() == await first.read()
    assert (await leaf.service.read(LIST, Under(), surface="rest")).value == {"a": 7}
    assert (await first.replica.wakes((0, 0), 10)).rows[0].by == DEV
    assert (leaf.replica, leaf.service.floors.of(LOG)) == (None, written.position)


@pytest.mark.certifies(245)
@in_fleet
async def test_a_holder_gets_two_seconds_for_the_floor_and_so_does_the_next(fleet):
    first, second, leaf = await fleet.three()
    first.lag()
    leaf.service.raise_floor(Position(LOG, 1, 4))
    began, reading = fleet.clock.monotonic(), asyncio.create_task(leaf.read())
    await asyncio.sleep(3)  # the two barriers are records 1 and 2
    assert not reading.done()
    await second.write()
    await second.write()
    answer = await reading
    assert (answer.node, answer.value) == ("n1", 2)
    assert fleet.clock.monotonic() - began == pytest.approx(3, abs=0.1)
    await leaf.read()
    assert fleet.clock.monotonic() - began < 3.1, "the holder that was behind was asked first"


@pytest.mark.certifies(245)
@in_fleet
async def test_a_write_waits_for_the_floor_and_is_refused_if_every_holder_is_behind(fleet):
    first, second, leaf = await fleet.three()
    first.lag()
    leaf.service.raise_floor((await second.write()).position)
    assert (await leaf.write()).result == {"value": 2}
    leaf.service.raise_floor(Position(LOG, 1, 99))
    with pytest.raises(WriteRefused, match=r"behind.*on n1"):
        await leaf.write()
    with pytest.raises(ReadRefused, match=r"behind.*needs CREWLET_REGISTERS_LOG@1:99") as refused:
        await leaf.read()
    assert refused.value.retry_after_s
    assert (await second.read()).value == 2


@pytest.mark.certifies(246)
@in_fleet
async def test_a_floor_delays_neither_another_log_nor_a_ranked_search(fleet):
    _, _, leaf = await fleet.three()
    began = fleet.clock.monotonic()
    leaf.service.raise_floor(Position("CREWLET_PAGES_LOG", 1, 99))
    await leaf.read()
    leaf.service.raise_floor(Position(LOG, 1, 99))
    await leaf.service.read(dataclasses.replace(LIST, ranked=True), Under(), surface="seat")
    assert fleet.clock.monotonic() - began < 0.1


@in_fleet
async def test_a_copy_that_refuses_asks_another_except_about_replication(fleet):
    old, new = await fleet.node("old", domain=OLD_REGISTERS), await fleet.node("new")
    await new.write(SET, Amount("a", 2))
    await new.write(MULTIPLY, Amount("a", 3))
    assert (await old.write(ADD)).result == {"value": 7}
    answer = await old.read()
    assert (answer.node, answer.value) == ("new", 7)
    with pytest.raises(ReadRefused, match="deferred"):
        await old.read(surface="replication")
    new.client.crash()
    with pytest.raises(ReadRefused, match="deferred"):
        await old.read()
    with pytest.raises(WriteRefused, match="deferred"):
        await old.write(ADD)


@in_fleet
async def test_a_node_in_maintenance_mode_has_no_other_node_append_for_it(fleet):
    first, _, leaf = await fleet.three()
    first.replica.set_mode("maintenance")
    for peer in (first, await fleet.node("edge", has_data=False, mode="maintenance")):
        with pytest.raises(ReadRefused, match="maintenance"):
            await peer.read()
        with pytest.raises(WriteRefused, match="maintenance"):
            await peer.write()
        assert (await peer.read(surface="rest")).value is None
    assert (await leaf.write()).outcome == "applied"


@in_fleet
async def test_rejections_and_refusals_arrive_as_the_holder_raised_them(fleet):
    first, _, leaf = await fleet.three()
    await leaf.write()
    with pytest.raises(Rejected, match="a is 1, not 5") as rejected:
        await leaf.write(SWAP, Swap("a", 5, 6))
    assert (rejected.value.reason, rejected.value.details) == ("differs", {"value": 1})
    with pytest.raises(BadParams, match="not an operation id"):
        await leaf.write(op_id="mine")
    with pytest.raises(WriteRefused, match=r"record_too_large.*on n2: it has 7\d{4} bytes"):
        await leaf.write(BUMP, Amount("a", padding="x" * 70_000))
    await first.client.logs.set_capacity(LOG, (await first.client.logs.state(LOG)).bytes)
    with pytest.raises(ReadRefused) as refused:
        await leaf.read()
    assert (refused.value.code, refused.value.retry_after_s) == ("log_full", None)


@in_fleet
async def test_a_request_or_answer_that_is_too_large_for_the_broker_is_refused_at_once(fleet):
    huge = dataclasses.replace(LIST, run=lambda tables, args: {"x" * int(args.path): 1})
    await fleet.node("n1", domain=dataclasses.replace(REGISTERS, questions=(huge,)))
    leaf, began = await fleet.node("leaf", has_data=False), fleet.clock.monotonic()
    assert (await leaf.service.read(huge, Under(str(7 * 2**20)), surface="rest")).value
    with pytest.raises(BadParams, match="ask for less"):
        await leaf.service.read(huge, Under(str(9 * 2**20)), surface="rest")
    with pytest.raises(WriteRefused, match="record_too_large"):
        await leaf.write(BUMP, Amount("a", padding="x" * 9 * 2**20))
    assert fleet.clock.monotonic() - began < 0.1


@in_fleet
async def test_a_write_whose_reply_is_lost_takes_effect_once(fleet):
    first, second, leaf = await fleet.three()

    async def lose_the_reply(data, real):
        await real(data)
        await asyncio.sleep(1000)

    await replace_server(first, "n2", lose_the_reply)
    assert (await leaf.write()).result == {"value": 1}
    assert (await second.read()).value == 1


@in_fleet
async def test_a_write_that_a_silent_holder_may_still_run_is_unknown_and_later_expires(fleet):
    first, second, leaf = await fleet.three()

    async def frozen(data, real):
        await asyncio.sleep(EXPIRES_S + 1)
        return await real(data)

    await replace_server(first, "n2", frozen)
    written = await leaf.write(SWAP, Swap("a", 1, 50))  # the second holder rejects it
    assert (written.outcome, written.position) == ("unknown", None)
    await second.write()
    await asyncio.sleep(EXPIRES_S)
    assert (await second.read()).value == 1
    assert (await leaf.write(SWAP, Swap("a", 1, 50), written.op_id)).outcome == "unknown"
    with pytest.raises(Rejected, match="use a new id"):
        await second.write(SWAP, Swap("a", 1, 50), written.op_id)


@in_fleet
async def test_a_node_whose_clock_is_days_behind_can_write(fleet):
    _, second, leaf = await fleet.three()
    slow = Mock(wraps=fleet.clock, now=lambda: fleet.clock.now() - timedelta(days=3))
    leaf.service.holders._clock = slow
    assert (await leaf.write()).outcome == "applied"
    assert (await second.read()).value == 1


@in_fleet
async def test_a_silent_holder_costs_one_wait_and_a_stopped_one_none(fleet):
    first, second, leaf = await fleet.three()
    await replace_server(first, "n2", lambda data, real: asyncio.sleep(1000))
    began = fleet.clock.monotonic()
    assert [(await leaf.read()).node for _ in range(3)] == ["n1"] * 3
    assert fleet.clock.monotonic() - began == pytest.approx(READ_S, abs=0.1)
    first.client.crash()
    second.client.crash()
    with pytest.raises(WriteRefused, match="n1: it is not running; n2: it is not running"):
        await leaf.write()
    assert fleet.clock.monotonic() - began == pytest.approx(READ_S, abs=0.1)


@in_fleet
async def test_a_node_without_data_says_what_it_lacks_and_finds_a_holder_that_joins(fleet):
    leaf = await fleet.node("leaf", has_data=False)
    with pytest.raises(ReadRefused, match=r"no data node answered \(none is known"):
        await leaf.read()
    await fleet.node("n1")
    await asyncio.sleep(0.01)
    assert (await leaf.read()).node == "n1"
    fleet.broker.down = True
    with pytest.raises(ReadRefused, match="broker_unreachable"):
        await leaf.read()
    with pytest.raises(WriteRefused):
        await leaf.write()


@in_fleet
async def test_a_request_with_an_unknown_field_is_refused_unrun(fleet):
    holder, leaf = await fleet.node("n1"), await fleet.node("leaf", has_data=False)
    edits = [
        lambda request: request.update(only_if="x"),
        lambda request: request["args"].update(only_if="x"),
        lambda request: request["by"].update(on_behalf_of="x"),
        lambda request: request.update(name="newer"),
        lambda request: request.update(type="batch"),
    ]

    def from_a_newer_node(data, real):
        request = msgspec.json.decode(data)
        edits.pop()(request)
        return real(msgspec.json.encode(request))

    await replace_server(holder, "n1", from_a_newer_node)
    while edits:
        with pytest.raises(BadParams, match="no data node understands the request"):
            await leaf.write()
    assert (await holder.client.logs.state(LOG)).last == 0


@in_fleet
async def test_a_holder_of_an_older_version_is_passed_over(fleet):
    await fleet.node("old", domain=OLD_REGISTERS)
    await fleet.node("new", lag=5)
    leaf = await fleet.node("leaf", has_data=False)
    await leaf.write()
    assert (await leaf.write(MULTIPLY, Amount("a", 3))).result == {"value": 3}
