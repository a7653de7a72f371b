"""What a seat's last turns did, and the tool `recall`.

An episode may hold a stranger's text, so the node never adds one to a prompt by itself.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from crewlet.broker.coordination.store import MEMORY
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.events.bodies import Signal
from crewlet.features.knowledge.learning.lesson import digest
from crewlet.framework.feature import Host
from crewlet.storage.statelog.search.one_off import ranked
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

MAX_EPISODES: Final = 200
MAX_CHARS: Final = 500
MAX_CALLS: Final = 30
RECALLED: Final = 3

RECALL: Final = Tool(
    name="recall",
    description=f"Search your last {MAX_EPISODES} turns, of all conversations.",
    parameters={
        "type": "object",
        "properties": {"query": {"type": "string", "description": "Keywords"}},
        "required": ["query"],
    },
    insiders=True,
)


class Episode(Struct, frozen=True, kw_only=True):
    """The record of one turn. `calls` are its last, each a tool's name with `ok` or `failed`."""

    turn_id: str
    at: datetime
    conversation: str
    outcome: str
    input: str
    answer: str
    calls: tuple[str, ...]
    signals: tuple[Signal, ...]
    rounds: int
    cost_usd: float
    root: str = ""
    """The conversation that the turn served, also through questions, for an erasure."""


EPISODES: Final = StoreTable(
    MEMORY, "{handle}.episodes.{turn}", Episode, until="200 later turns", erasure="delete"
)


def learns(host: Host, handle: str) -> bool:
    """Whether the seat has both learning and a memory."""
    company = host.company()
    return handle in company.learning and handle in company.remembering


class Episodes:
    """Stores episodes, and is the `ToolSource` of `recall`. Methods raise StoreUnavailable."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._store = host.store

    async def add(self, handle: str, episode: Episode) -> bool:
        """Store the episode, and return False if its turn has one already.

        Only one caller in the fleet gets True.
        """
        key = f"{handle}.{digest(episode.turn_id)}"
        return bool(await EPISODES.try_write(self._store, key, episode))

    async def of_seat(self, handle: str) -> list[Episode]:
        """Return the seat's episodes, the latest first."""
        return [row.value for row in (await self._rows(handle))[:MAX_EPISODES]]

    async def prune(self, handle: str) -> None:
        for row in (await self._rows(handle))[MAX_EPISODES:]:
            await EPISODES.discard(self._store, row.key, row.revision)

    async def _rows(self, handle: str) -> list[Row[Episode]]:
        rows = await EPISODES.readable(self._store, f"{handle}.")
        return sorted(rows, key=lambda row: -row.revision)

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return (RECALL,) if learns(self._host, turn.seat.handle) else ()

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        if not isinstance(query := arguments.get("query"), str) or not query.strip():
            return ToolResult("`query` must be a text with the words to look for.", failed=True)
        episodes = await self.of_seat(turn.seat.handle)
        texts = (" ".join([e.conversation, e.input, e.answer, *e.calls]) for e in episodes)
        found = [episodes[number] for number in ranked(texts, query)[:RECALLED]]
        return ToolResult("\n\n".join(map(_described, found)) or "No earlier turn has these words.")


def _described(one: Episode) -> str:
    lines = [
        f"# Turn of {one.at:%Y-%m-%d %H:%M} UTC {one.conversation}".rstrip(),
        one.input,
        f"Calls: {', '.join(one.calls)}" if one.calls else "",
        f"Your answer: {one.answer}" if one.outcome == "ack" else "It did not finish.",
    ]
    return "\n".join(filter(None, lines))
