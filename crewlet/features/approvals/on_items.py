"""The interfaces through which `crewlet run answer` reaches what waits on the tracker's items.

A question there is a comment and no run. The request for a plan is renewed when the plan changes.
"""

from abc import ABC, abstractmethod

from actors.admin import Caller
from crewlet.events.bodies.tasks import Giver
from crewlet.turns.runs.state_machine import Run


class PlanRequests(ABC):
    @abstractmethod
    async def current(self, run: Run, *, is_yes: bool, by: str) -> Run:
        """Return the request that an answer of `by` to `run` goes to. Raises Refused."""

    @abstractmethod
    async def after_yes(self, run: Run, giver: Giver | None) -> str:
        """Set the `automerge` of `giver` on the plan's parts. Return a remark, or ''."""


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
