"""Faults of the model chain and of the record of phases."""

from crewlet.agents.models import chain
from crewlet.agents.models.bench import Benched
from crewlet.agents.phase_recorder import NodePhaseRecorder
from tests.mutants.mutant import Patches, Tier

TIER = Tier("models")


@TIER.fault(
    "tests/agents/models/test_chain.py"
    "::test_a_failed_model_is_benched_for_its_retry_after_and_then_asked_again",
    lines=(170,),
)
def failed_model_is_not_benched(patch: Patches) -> None:
    """A chain ignores Retry-After and asks a rate-limited model again in every round."""
    patch.set(chain, "benched", lambda before, error, now: Benched(error, 0.0, now))


@TIER.fault(
    "tests/agents/models/test_phases.py"
    "::test_reported_spend_is_priced_totalled_and_charged_even_past_the_limit",
    lines=(161,),
)
def reported_spend_is_not_charged(patch: Patches) -> None:
    """A handler's own model calls are recorded, but no budget counts them."""

    async def nothing(recorder: object, spend: object) -> None:
        return None

    patch.set(NodePhaseRecorder, "charge", nothing)
