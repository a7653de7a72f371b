"""Lets `run.answer` reach a question of `ask_person` that is a comment on an item, and no run."""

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
