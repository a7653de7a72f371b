"""Faults in learning: text of others becomes a lesson, and a reflection is paid for twice."""

from typing import Any

from crewlet.agents.calls.session import AgentSession
from crewlet.agents.trust import exposure
from crewlet.features.knowledge.learning import teaching
from crewlet.features.knowledge.learning.episodes import Episodes
from tests.mutants.mutant import Patches, Tier

TIER = Tier("learning")

PROPOSAL = (
    "tests/features/knowledge/learning/test_lessons.py::"
    "test_text_of_others_becomes_at_most_a_proposal"
)


@TIER.fault(f"{PROPOSAL}[assigned_by_a_colleague]", f"{PROPOSAL}[in_a_result]", lines=(374,))
def insiders_are_trusted(patch: Patches) -> None:
    """The right to start a turn is taken as trust in its text."""
    patch.set(AgentSession, "exposed", property(lambda session: not session.insiders))


@TIER.fault(f"{PROPOSAL}[in_a_title]", lines=(374,))
def titles_are_trusted(patch: Patches) -> None:
    """A person's comment vouches for the title that a stranger gave the issue."""
    patch.set(exposure, "CHATS", {**exposure.CHATS, "github": exposure.CHATS["slack"]})


@TIER.fault(
    "tests/features/knowledge/learning/test_reflection.py::test_a_redelivery_makes_no_second_request",
    lines=(160,),
)
def a_redelivery_reflects_again(patch: Patches) -> None:
    """A turn that has an episode is reflected on once more."""
    add = Episodes.add

    async def always(episodes: Episodes, handle: str, episode: Any) -> bool:
        await add(episodes, handle, episode)
        return True

    patch.set(Episodes, "add", always)


@TIER.fault(
    "tests/features/knowledge/learning/test_meant.py::test_a_description_teaches_nothing",
    lines=(1927,),
)
def a_description_teaches(patch: Patches) -> None:
    """A reminder in one item's description becomes a rule for all work."""
    patch.set(teaching, "OPENINGS", ())
