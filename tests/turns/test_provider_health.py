"""A seat during a provider outage: the hold, the probes and the outage event."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from actors.delivery import Ack, Defer, Nak
from crewlet.company import Company
from crewlet.events import types
from crewlet.events.bodies import LlmUnavailable
from crewlet.turn import Outcome, Turn, Unavailable
from crewlet.turns.outages.provider_health import PROVIDER
from tests.inbound.inbound_bench import Bench, event, on_a_bench
from tests.turns.test_dispatch import Pipeline

AWAY = Unavailable("HTTP 503", retry_after_s=0.0)


class Provider:
    """A fake provider. With `free`, it has a probe that needs no turn."""

    def __init__(self, *, free: bool) -> None:
        self.away: Unavailable | None = AWAY
        self.answer: Outcome = Ack("done")
        self.asked: list[float] = []
        if free:
            self.available = self._available

    async def __call__(self, turn: Turn) -> Outcome:
        return self.away or self.answer

    async def _available(self) -> Unavailable | None:
        self.asked.append(asyncio.get_running_loop().time())
        return self.away


class ProviderPipeline(Pipeline):
    """A pipeline whose handler is the fake provider."""

    def __init__(self, bench: Bench, provider: Provider) -> None:
        super().__init__(bench)
        self.provider = provider
        self.handler = provider  # type: ignore[method-assign]
        self.here = True
        self.silent = False

    async def hold(self, handle: str, name: str) -> bool:
        if self.silent:
            raise TimeoutError
        if (handle, name) not in self.held:
            self.held.append((handle, name))
        return self.here

    async def lift(self, handle: str, name: str) -> bool:
        if self.silent:
            raise TimeoutError
        if (handle, name) in self.held:
            self.held.remove((handle, name))
        return self.here

    @property
    def outages(self):  # type: ignore[no-untyped-def]
        return self.pipeline._runner._services.outages

    async def outage_events(self) -> list[LlmUnavailable]:
        await self.bench.queue.flush(5.0)
        found = await self.bench.recorded(types.LLM_UNAVAILABLE)
        return [one.read(LlmUnavailable) for one in found]


def with_provider(
    play: Callable[[ProviderPipeline], Awaitable[None]], *, free: bool = False
) -> None:
    async def main(bench: Bench) -> None:
        pipeline = ProviderPipeline(bench, Provider(free=free))
        await play(pipeline)
        await pipeline.outages.stop()

    on_a_bench(main)


@pytest.mark.certifies(145, 161)
def test_the_seat_is_held_before_its_messages_are_requeued() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        outcome = await pipeline.run(event("A"), event("B"))
        assert isinstance(outcome, Defer) and outcome.reason == "HTTP 503"
        assert 5.0 <= outcome.retry_after_s <= 5.5, "at the cost of one delivery"
        assert pipeline.held == [("dev", PROVIDER)]
        outage = pipeline.outages.holding("dev")
        assert (outage.reason, outage.spent) == ("HTTP 503", 1)
        (completed,) = await pipeline.completed()
        assert (completed.outcome, completed.failed) == ("unavailable", False)
        assert completed.reason == "HTTP 503"
        assert await pipeline.bench.ledger.worked("dev", ["A"]) == {}
        (recorded,) = await pipeline.outage_events()
        assert (recorded.agent_role, recorded.reason) == ("dev", "HTTP 503")
        assert recorded.turn_id == completed.turn_id
        assert recorded.next_at == outage.next_at

    with_provider(play)


@pytest.mark.certifies(145, 170)
def test_without_a_probe_the_next_delivery_is_the_probe() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        for wait_s in (5, 10, 20):
            await pipeline.run(event("A"))
            await asyncio.sleep(wait_s - 0.1)
            assert pipeline.held == [("dev", PROVIDER)]
            await asyncio.sleep(wait_s * 0.1 + 0.2)
            assert pipeline.held == [] and pipeline.outages.holding("dev") is None
        pipeline.provider.away = None
        assert await pipeline.run(event("A")) == Ack("done")
        assert len(await pipeline.outage_events()) == 1, "one event for each outage"

    with_provider(play)


@pytest.mark.certifies(145)
def test_a_probe_of_the_handlers_own_costs_no_delivery() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        await asyncio.sleep(40 * 60)
        assert pipeline.held == [("dev", PROVIDER)]
        assert len(pipeline.provider.asked) < 14
        pipeline.provider.away = None
        await asyncio.sleep(661)
        assert pipeline.held == []
        assert await pipeline.run(event("A"), count=2) == Ack("done")
        assert len(pipeline.worked) == 0 and len(await pipeline.started()) == 2

    with_provider(play, free=True)


def test_a_failure_after_a_recovery_starts_a_new_outage() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        await asyncio.sleep(6)
        pipeline.provider.away = None
        await pipeline.run(event("A"))
        pipeline.provider.away = Unavailable("HTTP 429", retry_after_s=120)
        await pipeline.run(event("B"))
        first, second = await pipeline.outage_events()
        assert (first.reason, second.reason) == ("HTTP 503", "HTTP 429")
        outage = pipeline.outages.holding("dev")
        assert outage.spent == 1 and 120 <= outage.wait_s <= 132

    with_provider(play)


@pytest.mark.parametrize("answer", [Ack("done"), Nak("no")])
def test_an_ack_or_nak_ends_the_outage_and_a_defer_does_not(answer: Outcome) -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        pipeline.provider.away = None
        pipeline.provider.answer = Defer("later")
        await pipeline.run(event("A"))
        assert pipeline.outages.holding("dev") is not None
        pipeline.provider.answer = answer
        await pipeline.run(event("A"))
        assert pipeline.outages.holding("dev") is None
        assert pipeline.held == [], "also if an operator bypassed the hold"

    with_provider(play)


@pytest.mark.certifies(146)
def test_the_deferral_delays_the_retry_if_the_hold_fails() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        pipeline.silent = True
        outcome = await pipeline.run(event("A"))
        assert isinstance(outcome, Defer) and outcome.retry_after_s >= 5.0
        assert pipeline.outages.holding("dev") is None
        pipeline.silent = False
        assert (await pipeline.run(event("A"))).retry_after_s >= 10.0
        assert pipeline.held == [("dev", PROVIDER)]

    with_provider(play)


def test_a_lift_that_times_out_is_retried() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        pipeline.silent = True
        await asyncio.sleep(30)
        assert pipeline.held
        pipeline.silent = False
        await asyncio.sleep(2)
        assert pipeline.held == []

    with_provider(play)


def test_probing_stops_when_the_seat_has_left_the_node() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        pipeline.here = False
        await asyncio.sleep(3600)
        assert len(pipeline.provider.asked) == 1
        pipeline.here = True
        await pipeline.run(event("A"))
        assert pipeline.outages.holding("dev").spent == 1, "the count starts again"

    with_provider(play, free=True)


def test_an_operator_can_force_the_next_try() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        pipeline.outages.try_now("dev")
        assert pipeline.outages.holding("dev") is None
        assert (await pipeline.run(event("A"))).retry_after_s >= 10.0, "and it is the same outage"
        assert len(await pipeline.outage_events()) == 1

    with_provider(play)


@pytest.mark.certifies(145)
def test_a_new_revision_lifts_the_provider_hold() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        await asyncio.sleep(3600)
        assert pipeline.held == [("dev", PROVIDER)]
        await pipeline.outages.revised(Company(name="Acme"))
        await asyncio.sleep(0.1)
        assert pipeline.held == [] and pipeline.outages.holding("dev") is None
        await pipeline.run(event("A"))
        assert pipeline.outages.holding("dev").spent == 1

    with_provider(play, free=True)


def test_a_probe_that_raises_or_hangs_counts_as_failed() -> None:
    async def broken() -> Unavailable | None:
        raise RuntimeError("no route")

    async def hanging() -> Unavailable | None:
        await asyncio.sleep(10**9)
        return None

    async def play(pipeline: ProviderPipeline) -> None:
        await pipeline.run(event("A"))
        pipeline.provider.available = broken
        await asyncio.sleep(6)
        assert pipeline.outages.holding("dev").reason == "its probe failed: RuntimeError: no route"
        pipeline.provider.available = hanging
        await asyncio.sleep(80)
        assert "did not answer within 60 s" in pipeline.outages.holding("dev").reason

    with_provider(play, free=True)
