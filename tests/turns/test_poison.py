"""Telling a provider outage from a message that the provider rejects."""

import asyncio
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from actors.delivery import Ack, Defer, Nak
from crewlet.handlers import wrap
from crewlet.turn import Outcome, Turn, Unavailable
from crewlet.turns.contract.handler import provider_of
from crewlet.turns.outages.poison import (
    FAILURES_BEFORE_OTHERS,
    FAILURES_TO_BLAME,
    MAX_SUSPECTS,
    PoisonDetector,
)
from crewlet.turns.outages.provider_health import PROVIDER
from crewlet.turns.settling.settler import MESSAGE_REJECTED
from tests.inbound.inbound_bench import event
from tests.turns.test_provider_health import AWAY, Provider, ProviderPipeline, with_provider

pytestmark = pytest.mark.certifies(145, 161)


# -- the rule -------------------------------------------------------------------------


@given(st.lists(st.booleans(), max_size=60))
def test_a_message_is_blamed_after_three_proofs_if_the_last_is_fresh(
    proofs: Sequence[bool],
) -> None:
    """`proofs`: whether another turn succeeded between two failures of the message."""
    detector, proven = PoisonDetector(), 0
    assert detector.failed("dev", "p", "m", 0.0) == "provider"
    for nth, proof in enumerate(proofs, 1):
        if proof:
            detector.worked("ops", "p", ("other",), nth - 0.5)
        proven += proof
        blamed = detector.failed("dev", "p", "m", float(nth))
        if proof and proven >= FAILURES_TO_BLAME:
            assert blamed == "message"
        else:
            assert blamed == ("unclear" if (nth + 1) % FAILURES_BEFORE_OTHERS == 0 else "provider")


def test_without_a_provider_name_only_the_seats_own_turns_count() -> None:
    detector = PoisonDetector()
    for nth in range(5):
        detector.worked("ops", "other", (), nth + 0.1)
        detector.worked("qa", "", (), nth + 0.2)
        assert detector.failed("dev", "", "m", float(nth)) == "provider"
    for nth in range(5, 5 + FAILURES_TO_BLAME):
        detector.worked("dev", "", ("another",), nth + 0.5)
        blamed = detector.failed("dev", "", "m", nth + 0.9)
    assert blamed == "message"


def test_a_success_or_a_forgotten_seat_resets_the_failure_count() -> None:
    detector = PoisonDetector()
    for nth in range(FAILURES_BEFORE_OTHERS - 1):
        detector.failed("dev", "p", "m", float(nth))
    detector.worked("dev", "p", ("m",), 9.0)
    assert detector.failed("dev", "p", "m", 10.0) == "provider"
    for nth in range(FAILURES_BEFORE_OTHERS - 2):
        detector.failed("dev", "p", "m", 11.0 + nth)
    detector.forget("dev")
    assert detector.failed("dev", "p", "m", 30.0) == "provider"


def test_the_oldest_suspect_is_dropped_at_the_limit() -> None:
    detector = PoisonDetector()
    for nth in range(FAILURES_BEFORE_OTHERS - 1):
        detector.failed("dev", "p", "m", float(nth))
    for other in range(MAX_SUSPECTS):
        detector.failed("dev", "p", f"m{other}", 20.0)
    assert detector.failed("dev", "p", "m", 30.0) == "provider", "the count starts again"


# -- in turns -------------------------------------------------------------------------


class Rejecting(Provider):
    """A provider that fails only for the given event ids."""

    provider = "models"

    def __init__(self, *poison: str) -> None:
        super().__init__(free=False)
        self.poison = poison

    async def __call__(self, turn: Turn) -> Outcome:
        return AWAY if turn.events[0].id in self.poison else Ack("done")


def test_a_rejected_message_gets_a_nak_and_does_not_hold_the_seat() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        pipeline.handler = Rejecting("M")  # type: ignore[method-assign]
        for wait_s in (5, 10, 20):
            assert isinstance(await pipeline.run(event("M")), Defer)
            await asyncio.sleep(wait_s * 1.1 + 0.1)
            assert await pipeline.run(event(f"good {wait_s}")) == Ack("done")
        for n in range(5):
            assert await pipeline.run(event("M")) == Nak(f"{MESSAGE_REJECTED}: HTTP 503")
            assert pipeline.held == [] and pipeline.outages.holding("dev") is None
            await asyncio.sleep(1)
            await pipeline.run(event(f"good {n}"))
        (*_, ended, _) = await pipeline.completed()
        assert ended.outcome == "nak" and ended.failed and MESSAGE_REJECTED in ended.reason

    with_provider(play)


def test_a_rejected_message_is_not_blamed_for_a_later_outage() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        pipeline.handler = Rejecting("M")  # type: ignore[method-assign]
        for n in range(FAILURES_TO_BLAME + 1):
            await pipeline.run(event("M"))
            await asyncio.sleep(60)
            await pipeline.run(event(f"good {n}"))
        assert isinstance(await pipeline.run(event("M")), Nak)
        pipeline.handler = Rejecting("M", "other")  # type: ignore[method-assign]
        assert isinstance(await pipeline.run(event("other")), Defer)
        assert isinstance(await pipeline.run(event("M")), Defer)
        assert pipeline.held == [("dev", PROVIDER)]

    with_provider(play)


def test_a_seat_tries_its_other_messages_after_the_tenth_failure() -> None:
    async def play(pipeline: ProviderPipeline) -> None:
        began = pipeline.bench.clock.monotonic()
        for _ in range(FAILURES_BEFORE_OTHERS - 1):
            outcome = await pipeline.run(event("A"))
            assert isinstance(outcome, Defer)
            await asyncio.sleep(outcome.retry_after_s + 1)
        assert pipeline.bench.clock.monotonic() - began > 40 * 60
        assert await pipeline.run(event("A")) == Nak("HTTP 503")
        assert pipeline.held == [("dev", PROVIDER)], "it still counts as an outage"
        (*_, last) = await pipeline.completed()
        assert last.outcome == "unavailable"

    with_provider(play)


def test_a_handler_may_name_its_provider() -> None:
    async def plain(turn: Turn) -> Unavailable:
        return AWAY

    assert provider_of(wrap(Rejecting())) == "models"
    assert provider_of(wrap(plain)) == ""
