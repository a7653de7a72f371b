"""Each finished turn reaches the reflect mailbox whenever its node dies, and no other does."""

import asyncio
from contextlib import suppress

import pytest
from msgspec.structs import replace

from actors.delivery import Ack, Defer, Fence, Nak
from actors.fleet.lease import Fenced, SeatLease
from actors.ports import Unavailable
from crewlet import topics
from crewlet.errors import StoreUnavailable, TurnStopped
from crewlet.turn import Abandon, Turn
from crewlet.turns.contract.turn import state_of
from crewlet.turns.pipeline import TurnPipeline
from crewlet.turns.settling.reflect_outbox import NOT_KEPT, NOT_SENT, UNSENT
from tests.inbound.inbound_bench import event, on_a_bench, partition
from tests.turns.test_dispatch import Pipeline, returns


async def node(bench, handle=None, **changed):
    await bench.ensure("dev")
    made = Pipeline(bench, handle)
    services = made.pipeline._runner._services
    made.pipeline = TurnPipeline(replace(services, store=bench.client.store, **changed))
    return made


def once(target, method, error, *, after=False):
    """Let the next call raise, before or after its effect."""
    real = getattr(target, method)

    async def failing(*args, **options):
        setattr(target, method, real)
        if after:
            await real(*args, **options)
        raise error

    setattr(target, method, failing)


async def reflected(bench):
    mail = await bench.mail(topics.reflect_of("dev"))
    return [(one.value("turn", Turn, None).turn_id, one.value("outcome", str, "")) for one in mail]


@pytest.mark.parametrize("outcome", [Ack("done"), Abandon("why")], ids=["ack", "abandon"])
@pytest.mark.parametrize("step", ["put", "before record", "record", "delete", "none"])
@pytest.mark.certifies(2161)
def test_only_the_recorded_turn_is_reflected_wherever_its_node_dies(step, outcome):
    async def main(bench):
        first = await node(bench, returns(outcome))
        store = bench.client.store
        death = asyncio.CancelledError()
        if step.endswith("record"):
            once(bench.ledger, "record", death, after=step == "record")
        elif step != "none":
            once(store, step, death, after=step == "put")
        with suppress(asyncio.CancelledError):
            await first.run(event("A"), event("B"))
        second = await node(bench, returns(outcome), node_id="n2")
        assert isinstance(await second.run(event("B"), event("A")), Ack)
        is_run_again = step in ("put", "before record")
        assert len(second.worked) == is_run_again
        last = [*first.worked, *second.worked][-1]
        assert await reflected(bench) == [(last.turn_id, type(outcome).__name__.lower())]
        assert len(await store.list(UNSENT)) == is_run_again

    on_a_bench(main)


@pytest.mark.certifies(2161)
def test_a_fenced_turn_is_not_reflected_with_the_next_owners_stopped_one():
    async def main(bench):
        async def stopped(turn):
            second.turns.stop_turn(second.turns.running("dev"), "ada")
            raise TurnStopped("stopped")

        once(bench.ledger, "record", Fenced("taken"))
        with pytest.raises(Fenced):
            await (await node(bench)).run(event("A"))
        second = await node(bench, stopped)
        assert [await second.run(event("A")) for _ in range(2)] == [Ack(), Ack()]
        assert await reflected(bench) == []

    on_a_bench(main)


@pytest.mark.parametrize("is_fenced", [False, True])
def test_a_turn_that_a_guard_ends_is_reflected_only_by_the_seats_owner(is_fenced):
    class Lease(SeatLease):
        def may_start(self, now):
            return True

        def may_settle(self, now):
            return not is_fenced

    async def stalled(turn):
        state_of(turn).guard = "stall"
        return Nak("stalled", retry=False)

    async def main(bench):
        lease = Lease(Fence("seat:dev", 1, 1), None, 1)
        await (await node(bench, stalled)).deliver(replace(partition(event("A")), lease=lease))
        assert [outcome for _, outcome in await reflected(bench)] == ["nak"] * (not is_fenced)

    on_a_bench(main)


def test_the_messages_of_a_turn_stay_until_its_event_is_published():
    async def main(bench):
        dev = await node(bench)
        publish = bench.client.publish

        async def refusing(topic, *args, **options):
            if topic == topics.reflect("dev"):
                raise Unavailable("no leader")
            return await publish(topic, *args, **options)

        bench.client.publish = refusing
        assert [await dev.run(event("A")) for _ in range(2)] == [Defer(NOT_SENT, 1.0)] * 2
        bench.client.publish = publish
        assert await dev.run(event("A")) == Ack()
        assert await reflected(bench) == [(turn.turn_id, "ack") for turn in dev.worked[:1]]
        assert len(dev.worked) == 1

    on_a_bench(main)


def test_a_turn_completes_only_once_its_event_is_stored():
    async def refusing(*_):
        raise StoreUnavailable("no leader")

    async def main(bench):
        dev = await node(bench)
        once(bench.client.store, "put", StoreUnavailable("no leader"))
        assert await dev.run(event("A")) == Ack("done")
        bench.client.store.put = refusing
        assert await dev.run(event("B")) == Defer(NOT_KEPT)
        assert list(await bench.ledger.worked("dev", ["A", "B"])) == ["A"]

    on_a_bench(main)


@pytest.mark.certifies(2161)
def test_a_seat_without_a_reader_stores_nothing():
    async def main(bench):
        dev = await node(bench, reflects=lambda handle: False)
        once(bench.client.store, "put", AssertionError("a write"))
        assert await dev.run(event("A")) == Ack("done")
        assert await reflected(bench) == []

    on_a_bench(main)
