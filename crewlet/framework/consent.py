"""`Consents`: the interface through which the node reports acts that bear on a later merge.

A person stops a turn, refuses work, or sets `automerge` (a yes in advance). A turn files an item or
asks a colleague. The feature that merges work must know of each, and implements this class, so the
callers need not import it.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable

from actors.admin import Caller
from crewlet.events.bodies.tasks import Giver
from crewlet.turns.contract.turn import Turn
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Run


class Consents(ABC):
    """Records acts for a merge. Methods raise StoreUnavailable, and with a caller also Refused."""

    @abstractmethod
    async def before_filing(self, turn: Turn) -> None:
        """Store where the items that this turn files come from."""

    @abstractmethod
    async def before_asking(self, turn_id: str, channel_id: str) -> None:
        """Store where the work that this question asks for comes from."""

    @abstractmethod
    async def touch_turn(self, turn_id: str, operation: str, by: str, event_id: str = "") -> None:
        """Store a person's act on a running turn. The event will have its text."""

    @abstractmethod
    async def touch_run(self, run: Run, operation: str, by: str) -> None:
        """Store a person's act on a run."""

    @abstractmethod
    def signer(self, caller: Caller) -> Giver | None:
        """Return the caller if they may be an approver."""

    @abstractmethod
    async def giver(self, caller: Caller, *, handle: str = "", key: str = "") -> Giver:
        """Return the caller if their `automerge` can cover work of that seat or item."""

    @abstractmethod
    async def automerge_item(self, key: str, giver: Giver, position: int = 0) -> None:
        """Set `automerge` on an item, together with its change at `position`."""

    @abstractmethod
    async def current_request(self, handle: str, run_id: str, *, is_yes: bool) -> str:
        """Return the id of the request that an answer to `run_id` goes to.

        A yes is refused if there are words that its request does not quote."""

    @abstractmethod
    async def before_verdict(self, run: Run, verdict: Verdict) -> None:
        """Store a no to a merge, so that it also counts for the work that descends from it."""

    @abstractmethod
    async def automerge_run(self, run: Run, giver: Giver) -> None:
        """Set `automerge` on the item or conversation of a run."""


def consents_among(provided: Iterable[object]) -> Consents:
    """Return the one that a feature provides."""
    return next(one for one in provided if isinstance(one, Consents))
