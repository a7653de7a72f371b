"""The interface through which `crewlet run answer` reaches questions on the tracker's items.

Those are comments and no runs. It also lets the node comment there about a request.
"""

from __future__ import annotations

from abc import ABC, abstractmethod

from actors.admin import Caller


class ItemQuestions(ABC):
    """Methods raise Refused."""

    @abstractmethod
    async def find(self, handle: str, key: str) -> int | None:
        """Return the number of the seat's latest open question to its approvers on the item."""

    @abstractmethod
    async def answer(self, key: str, comment: int, text: str, caller: Caller) -> None:
        """Write the answer as the caller's comment."""

    @abstractmethod
    async def note(self, handle: str, key: str, text: str) -> bool:
        """Write the node's comment about a request of the seat. False if that has failed."""
