"""`Consents`: the interface through which the node reports acts that bear on a later merge.

Examples: a person stops a turn, refuses work, or sets `automerge` (a yes in advance). A turn
creates an item or asks a colleague. The feature that merges work must know of each such act. It
implements this class, so that the callers need not import that feature.
"""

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
        """Store the turn's item or conversation as the origin of the items that it writes."""

    @abstractmethod
    async def before_asking(self, turn_id: str, channel_id: str) -> None:
        """Store the turn's item or conversation as the origin of a question to a colleague."""

    @abstractmethod
    async def touch_turn(self, turn_id: str, operation: str, by: str, event_id: str = "") -> None:
        """Store that the person `by` has acted on a running turn, such as with a note or a stop.

        `operation` names the act. Its text is not stored; the event `event_id` has it, if any.
        """

    @abstractmethod
    async def touch_run(self, run: Run, operation: str, by: str) -> None:
        """Store that the person `by` has acted on a long run, such as by stopping it."""

    @abstractmethod
    async def touch_item(self, key: str, operation: str, by: str) -> bool:
        """Store that the person `by` has acted on an item. Return whether there is such an item."""

    @abstractmethod
    async def touch_named(
        self, text: str, by: str, event_id: str, own: str = "", *, automerge: bool = False
    ) -> None:
        """Store a note or an answer of the person `by` on each open item whose key it names.

        The event `event_id` has the text, if any. `own` is the conversation that gets the act
        anyway. If the answer gives `automerge`, only the keys that it refuses count.
        """

    @abstractmethod
    def signer(self, caller: Caller) -> Giver | None:
        """Return the caller's name and rights, or None if it can approve nothing, as an agent."""

    @abstractmethod
    async def giver(self, caller: Caller, *, handle: str = "", key: str = "") -> Giver:
        """Return the caller as the giver of `automerge` for the seat `handle` or the item `key`.

        Raises Refused if the caller's `automerge` could merge none of that work.
        """

    @abstractmethod
    async def automerge_item(self, key: str, giver: Giver, position: int = 0) -> None:
        """Set `automerge` on an item.

        If `automerge` came with a change, such as a comment, `position` is that change's position
        in the tracker's log. With 0, `automerge` counts as set after the tracker's last change.
        """

    @abstractmethod
    async def current_request(
        self, handle: str, run_id: str, *, is_yes: bool, by: str, shown: str
    ) -> str:
        """Return the id of the request that an answer to `run_id` goes to.

        A new objection replaces a request to merge. A no to the old request goes to the new one,
        and a yes to it is refused. So is the yes of `by` to a request that cannot show all
        objections, unless `shown` is the `listing` of a review that has them.
        """

    @abstractmethod
    async def before_verdict(self, run: Run, verdict: Verdict) -> None:
        """If a person's answer, `verdict`, refuses a merge, note it on the item or conversation.

        The refusal then also stops the merge of other work that descends from the run's item or
        conversation. The same goes for the answer to a question, and a reason for refusing a call.
        """

    @abstractmethod
    async def automerge_run(self, run: Run, giver: Giver) -> None:
        """Set `automerge` on the item or conversation of a run."""


def consents_among(provided: Iterable[object]) -> Consents:
    """Return the `Consents` among the objects that the node's features provide."""
    return next(one for one in provided if isinstance(one, Consents))
