"""Joins the lessons, skills and pages that a turn is shown at its start into one message.

Each feature adds its part. An event records what the turn was shown.
"""

from collections.abc import Awaitable, Callable, Sequence

from msgspec import Struct

from crewlet.agents.conversation.copies import untagged
from crewlet.agents.prompt import FeatureBriefing
from crewlet.events.bodies import PrefetchSummary
from crewlet.features.knowledge.learning.events import publish
from crewlet.framework.feature import Host
from crewlet.storage.statelog.search.text import MAX_QUERY_CHARS
from crewlet.turns.contract.turn import Turn, TurnEvent


class Part(Struct, frozen=True, kw_only=True):
    """A text for the model, and the ids of what it shows or, as `unreviewed`, leaves out.

    `text` is sent as data. `instructions` has only what people of the company wrote."""

    text: str = ""
    lessons: tuple[str, ...] = ()
    skills: tuple[str, ...] = ()
    pages: tuple[str, ...] = ()
    unreviewed: tuple[str, ...] = ()
    instructions: str = ""


def query_for(events: Sequence[TurnEvent]) -> str:
    """The text by which a part looks for what matches a turn: the latest event comes first."""
    texts = (text[:MAX_QUERY_CHARS] for one in events[::-1] for text in (one.subject, one.body))
    return "\n".join(filter(None, dict.fromkeys(texts)))[:MAX_QUERY_CHARS].replace('"', " ")


class Opening:
    """Collects the parts of a turn's opening. A feature appends its function to `parts`."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.parts: list[Callable[[Turn], Awaitable[Part]]] = []

    async def text(self, turn: Turn) -> str:
        """`told` as one text."""
        return untagged(str(await self.told(turn)))

    async def told(self, turn: Turn) -> FeatureBriefing:
        """Return all parts for this turn, and record what they show as an event."""
        clock = self._host.clock
        started = clock.monotonic()
        parts = [await part_for(turn) for part_for in self.parts]
        text = "\n\n".join(one.text for one in parts if one.text)
        instructions = "\n\n".join(one.instructions for one in parts if one.instructions)
        if text or instructions or any(one.unreviewed for one in parts):
            body = PrefetchSummary(
                agent_role=turn.seat.handle,
                turn_id=turn.turn_id,
                lessons=tuple(id for one in parts for id in one.lessons),
                skills=tuple(id for one in parts for id in one.skills),
                pages=tuple(id for one in parts for id in one.pages),
                unreviewed=tuple(id for one in parts for id in one.unreviewed),
                bytes=len(untagged(instructions + text).encode(errors="replace")),
                ms=round((clock.monotonic() - started) * 1000, 1),
            )
            publish(self._host, body, turn)
        return FeatureBriefing(instructions, text)
