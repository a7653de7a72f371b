"""Stores a summary (`Episode`) of each of a seat's last turns, which the tool `recall` searches.

An episode may hold a stranger's text, so the node never adds one to a prompt by itself.
"""

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final
from weakref import WeakKeyDictionary

from msgspec import Struct

from crewlet.agents.conversation.copies import tagged
from crewlet.broker.coordination.store import MEMORY
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.events.bodies import Signal
from crewlet.features.knowledge.learning.lesson import digest
from crewlet.framework.feature import Host
from crewlet.storage.statelog.search.one_off import ranked
from crewlet.turns.context import NodeTurnContext, node_context
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

MAX_EPISODES: Final = 200
MAX_CHARS: Final = 500
MAX_CALLS: Final = 30
MAX_RECALLED: Final = 3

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

    def origin_at(self, handle: str) -> str:
        """Return what an erasure knows the episode of this seat by."""
        return self.root or (f"{handle}/{self.conversation}" if self.conversation else self.turn_id)

    cost_guessed: bool = False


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
        # For each erasure under way, by its seat and conversation: a test for its episodes.
        self._withheld: dict[tuple[str, str], Callable[[str, Episode], bool]] = {}
        # What `recall` has returned to each turn. An erasure waits for the turns that got its text.
        self._recalled: WeakKeyDictionary[NodeTurnContext, list[tuple[str, Episode]]]
        self._recalled = WeakKeyDictionary()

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

    def withhold(self, name: tuple[str, str], is_meant: Callable[[str, Episode], bool]) -> bool:
        """Recall no such episode until `release`. Return whether no running turn has got one.

        `is_meant` takes the seat's handle and the episode.
        """
        self._withheld[name] = is_meant
        running = (found for context, found in self._recalled.items() if not context.over)
        return not any(is_meant(*one) for found in running for one in found)

    def release(self, name: tuple[str, str]) -> None:
        self._withheld.pop(name, None)

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return (RECALL,) if learns(self._host, turn.seat.handle) else ()

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        if not isinstance(query := arguments.get("query"), str) or not query.strip():
            return ToolResult("`query` must be a text with the words to look for.", failed=True)
        handle = turn.seat.handle
        episodes = [
            one
            for one in await self.of_seat(handle)
            if not any(is_meant(handle, one) for is_meant in self._withheld.values())
        ]
        texts = (" ".join([e.conversation, e.input, e.answer, *e.calls]) for e in episodes)
        found = [episodes[number] for number in ranked(texts, query)[:MAX_RECALLED]]
        if (context := node_context(turn)) is not None:
            self._recalled.setdefault(context, []).extend((handle, one) for one in found)
        shown = (tagged("episode", one.origin_at(handle), described(one)) for one in found)
        # An erasure finds the logged copy of an episode by its tag. So the result is not cut into
        # pages: a page from the middle of an episode would have no tag.
        return ToolResult("\n\n".join(shown) or "No earlier turn has these words.", whole=True)


def described(one: Episode) -> str:
    lines = [
        f"# Turn of {one.at:%Y-%m-%d %H:%M} UTC {one.conversation}".rstrip(),
        one.input,
        f"Calls: {', '.join(one.calls)}" if one.calls else "",
        f"Your answer: {one.answer}" if one.outcome == "ack" else "It did not finish.",
    ]
    return "\n".join(filter(None, lines))
