"""The interfaces through which the tracker asks other features, without importing them.

`StateGate` takes over an agent's change of an item's state. With a check, an agent's `done` only
claims that the work is finished, and the node sets the state after the work has passed. `PlanGate`
says which seats can write a plan, and which people can accept one.
"""

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Final

from actors.admin import Caller
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail

UNFINISHED: Final = ("todo", "doing")


class PlanGate(ABC):
    @abstractmethod
    def why_unfit(self, handle: str) -> str:
        """Return why the seat can have no turn on an item that waits for a plan's yes, or ''."""

    @abstractmethod
    async def may_accept(self, caller: Caller, seat: str) -> bool:
        """Whether the caller could say yes to a plan of this seat. Raises StoreUnavailable."""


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

    async def before_purge(self, item: Detail) -> None:  # noqa: B027 - it may hold no work
        """Keep what must outlast the item. Raises LogRefusal and StoreUnavailable."""

    async def purged(self, item_id: str) -> None:  # noqa: B027 - a gate may store nothing
        """Delete what is stored about the item."""

    async def closed(self, key: str) -> str:
        """Return what a person who has set the item to done must know, or ''."""
        return ""
