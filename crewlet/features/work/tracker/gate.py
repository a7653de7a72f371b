"""`StateGate` lets another feature take over an agent's change of an item's state.

With a check, an agent's `done` is only a claim, and the node sets the state after the work has
passed. Through this interface the tracker allows that without importing the checks.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final

from crewlet.turns.contract.turn import Turn

UNFINISHED: Final = ("todo", "doing")


class StateGate(ABC):
    """What the tracker asks and tells the feature that controls an item's state.

    A method refuses a change by raising Rejected.
    """

    @abstractmethod
    def check_new(self, assignee: str, state: str) -> None:
        """Refuse an item that a seat may not file in this state."""

    @abstractmethod
    async def is_claim(self, turn: Turn, key: str, state: str) -> bool:
        """Whether the node sets this state later, in place of the seat."""

    @abstractmethod
    async def claim(self, turn: Turn, key: str, state: str | None) -> str:
        """Keep a claim, or with None take it back. Return what the seat is told."""

    async def moved_back(self, turn: Turn, key: str) -> None:  # noqa: B027 - it may hold no work
        """React to a seat that has set an item to `todo` or `doing`.

        The item may have had that state already.
        """

    async def purged(self, item_id: str) -> None:  # noqa: B027 - a gate may store nothing
        """Delete what is stored about the item."""

    async def closed(self, key: str) -> str:
        """Return what a person who has set the item to done must know, or ''."""
        return ""
