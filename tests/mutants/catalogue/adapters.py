"""Faults of the adapters for frameworks."""

from typing import Any

from crewlet.adapters import adapter
from crewlet.turn import Nak
from tests.mutants.mutant import Patches, Tier

TIER = Tier("adapters")


@TIER.fault(
    "tests/agents/handlers/test_adapter_turns.py::"
    "test_a_tripped_guardrail_costs_one_attempt_and_the_next_message_works",
    lines=(2023,),
)
def a_guardrail_is_asked_again(patch: Patches) -> None:
    """A refused message is retried until the guardrail gives way."""

    async def retry(run: Any, ending: Any) -> Nak:
        return Nak(ending.reason)

    patch.set(adapter, "_without_answer", retry)
