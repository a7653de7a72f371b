"""Faults of the model chain and of the record of phases."""

from crewlet.agents.models import chain
from crewlet.agents.models.cooldown import Cooldown
from tests.mutants.mutant import Patches, Tier

TIER = Tier("models")


@TIER.fault(
    "tests/agents/models/test_chain.py"
    "::test_a_failed_model_is_benched_for_its_retry_after_and_then_asked_again",
    lines=(170,),
)
def failed_model_is_not_benched(patch: Patches) -> None:
    """A chain ignores Retry-After and asks a rate-limited model again in every round."""
    patch.set(chain, "cooldown_after", lambda before, error, now: Cooldown(error, 0.0, now))
