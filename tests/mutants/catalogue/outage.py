"""Faults in how a seat is interrupted: by a provider outage, or by a person who stops its turn."""

from typing import Any

from actors.delivery import Nak
from actors.machines.mailbox_order import MailboxOrder
from crewlet.turns.attempt import Settlement
from crewlet.turns.outages import rules as machine
from crewlet.turns.outages.provider_health import ProviderHealth
from crewlet.turns.settling.settler import TurnSettler
from tests.mutants.catalogue.cases import node, turns
from tests.mutants.mutant import Patches, Tier

TIER = Tier("outage")

HELD = turns("provider_health.py::test_the_seat_is_held_before_its_messages_are_requeued")
LONG_OUTAGE = "provider_outage.py::test_a_forty_minute_outage_loses_no_messages"


@TIER.fault(HELD, node(f"{LONG_OUTAGE}[probe]"), node(f"{LONG_OUTAGE}[deliveries]"), lines=(145,))
def outage_counts_as_a_failure(patch: Patches) -> None:
    """A 503 counts as an ordinary failure, so a 15-minute outage uses up all 25 deliveries."""

    async def failed(run: TurnSettler, attempt: Any, outcome: Any) -> Settlement:
        return Settlement(Nak(outcome.reason), "nak")

    patch.set(TurnSettler, "_unavailable", failed)


@TIER.fault(
    turns("outage.py::test_a_week_of_outage_stays_below_the_delivery_limit"),
    lines=(145,),
)
def deliveries_are_spaced_like_probes(patch: Patches) -> None:
    """Deliveries are at most 10 minutes apart, like probes, so a 4-hour outage uses up all 25."""
    failed = machine.failed

    def capped(
        known: Any,
        *,
        at: Any,
        reason: str,
        retry_after_s: float,
        draw: float,
        hold: str = machine.PROVIDER,
        free: bool = False,
    ) -> Any:
        outage = failed(
            known,
            at=at,
            reason=reason,
            retry_after_s=retry_after_s,
            draw=draw,
            hold=hold,
            free=free,
        )
        patience = min(machine.LONGEST_FREE_S, outage.wait_s)
        return machine.structs.replace(outage, wait_s=patience)

    patch.set(machine, "failed", capped)


@TIER.fault(
    node("wrong_setup.py::test_a_wrong_setup_holds_the_seat_and_keeps_order_and_count"),
    lines=(145,),
)
def held_seat_uses_attempts(patch: Patches) -> None:
    """Each try of a held seat counts, so an expired key makes dead letters within half an hour."""
    patch.set(MailboxOrder, "refund", lambda order, position: None)


@TIER.fault(
    turns("outage.py::test_retry_after_is_honoured_with_and_without_a_probe"),
    node(f"{LONG_OUTAGE}[limited]"),
    lines=(145,),
)
def retry_after_is_ignored(patch: Patches) -> None:
    """The provider's retry-after time is ignored."""
    patch.set(machine, "LONGEST_ASKED_S", 0.0)


@TIER.fault(
    turns("provider_health.py::test_without_a_probe_the_next_delivery_is_the_probe"),
    lines=(145, 170),
)
def outage_is_published_on_each_probe(patch: Patches) -> None:
    """Each probe publishes llm_unavailable again, so thousands of seats repeat it all day."""
    found = ProviderHealth.provider_failed

    async def forgetful(
        outages: ProviderHealth,
        seat: Any,
        handler: Any,
        said: Any,
        *,
        turn_id: str,
        trace: Any,
        free: bool = False,
    ) -> Any:
        outages.forget(seat.handle)
        return await found(outages, seat, handler, said, turn_id=turn_id, trace=trace, free=free)

    patch.set(ProviderHealth, "provider_failed", forgetful)


@TIER.fault(
    node("stop_running.py::test_stop_running_completes_the_turn_at_its_next_checkpoint"),
    lines=(147, 168),
)
def stopped_turn_is_tried_again(patch: Patches) -> None:
    """A turn that a person stopped runs again after the resume."""

    async def failed(run: TurnSettler, attempt: Any, stopped: Any) -> Settlement:
        return Settlement(Nak("stopped"), "nak")

    patch.set(TurnSettler, "_complete_stopped", failed)
