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
    """Records acts that a later merge depends on.

    Methods raise StoreUnavailable. Those that judge a caller or a yes also raise Refused.
    """

    @abstractmethod
    async def before_filing(self, turn: Turn) -> None:
        """Store the turn's item or conversation as the origin of the items that it files."""

    @abstractmethod
    async def before_asking(self, turn_id: str, channel_id: str) -> None:
        """Store the turn's item or conversation as the origin of a question to a colleague."""

    @abstractmethod
    async def touch_turn(self, turn_id: str, operation: str, by: str, event_id: str = "") -> None:
        """Store that the person `by` has acted on a running turn, such as with a note or a stop.

        The act's text is not stored. If it has one, it is in the event `event_id`.
        """

    @abstractmethod
    async def touch_run(self, run: Run, operation: str, by: str) -> None:
        """Store that the person `by` has acted on a long run, such as by stopping it."""

    @abstractmethod
    def signer(self, caller: Caller) -> Giver | None:
        """Return who the caller is, or None for one who can approve nothing, such as an agent."""

    @abstractmethod
    async def giver(self, caller: Caller, *, handle: str = "", key: str = "") -> Giver:
        """Return who gives an `automerge` for the seat `handle` or the item `key`.

        Raises Refused if the caller's `automerge` could merge none of that work.
        """

    @abstractmethod
    async def automerge_item(self, key: str, giver: Giver, position: int = 0) -> None:
        """Set `automerge` on an item.

        `position` is the place in the tracker's log of the change that it came with, such as a
        comment. With 0, it follows the item's last change.
        """

    @abstractmethod
    async def current_request(self, handle: str, run_id: str, *, is_yes: bool) -> str:
        """Return the id of the request that an answer to `run_id` goes to.

        A new objection replaces a request to merge. A no to the old request goes to the new one,
        and a yes to it is refused.
        """

    @abstractmethod
    async def before_verdict(self, run: Run, verdict: Verdict) -> None:
        """If the answer refuses a merge, store that in the run's item or conversation.

        The refusal then also holds other work that descends from there.
        """

    @abstractmethod
    async def automerge_run(self, run: Run, giver: Giver) -> None:
        """Set `automerge` on the item or conversation of a run."""


def consents_among(provided: Iterable[object]) -> Consents:
    """Return the `Consents` among the objects that the node's features provide."""
    return next(one for one in provided if isinstance(one, Consents))
