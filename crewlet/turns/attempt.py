"""The types that carry a running turn from its handler's call to the fate of its messages.

`Attempt` is one try at a turn. `Settlement` is its result for the broker: the messages are done,
are retried, or wait.
"""

from datetime import datetime
from typing import Final

from msgspec import Struct, field

from actors.delivery import Ack
from actors.delivery import Outcome as Settled
from crewlet.broker.queue.decode import event_of
from crewlet.events import Trace
from crewlet.turns.context import NodeTurnContext
from crewlet.turns.contract.turn import Turn
from crewlet.turns.inquiries.rules import Inquiry
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.events import resumed_turn

FINISHED: Final = "ack"
STOPPED: Final = "stopped"
ABANDONED: Final = "abandon"
SUSPENDED: Final = "suspend"
UNAVAILABLE: Final = "unavailable"
OVER_BUDGET: Final = "over_budget"
MISCONFIGURED: Final = "misconfigured"


class Attempt(Struct, frozen=True):
    """One try at a turn: the `Turn`, its messages (`work`) and its start time.

    The settler fills `notes` and `inquiries` for the event that records the turn's end.
    """

    turn: Turn
    work: PendingTurn
    trace: Trace
    started: datetime
    context: NodeTurnContext
    notes: list[str] = field(default_factory=list)
    inquiries: list[Inquiry] = field(default_factory=list)

    @property
    def handle(self) -> str:
        return self.work.seat.handle


class Stopped(Struct, frozen=True):
    """The result of a turn that an operator stopped. Handlers cannot return it."""

    by: str


class Settlement(Struct, frozen=True):
    """How the turn's messages are settled, and the outcome's name for the event log.

    `run_id` is set if the turn continues as a long run.
    """

    settled: Settled
    outcome_name: str
    run_id: str = ""

    @property
    def stopped(self) -> bool:
        return self.outcome_name == STOPPED

    @property
    def turn_goes_on(self) -> bool:
        """Whether the turn will be resumed or retried, or may be replayed as a dead letter."""
        return self.outcome_name == SUSPENDED or not isinstance(self.settled, Ack)


def resumed_turn_id(work: PendingTurn) -> str:
    """The id of the earlier turn that these messages continue; empty for a new turn."""
    if work.adopted_turn:
        return work.adopted_turn
    return next(filter(None, (resumed_turn(event_of(message)) for message in work.messages)), "")


def settlement_of(settled: Settled) -> Settlement:
    """Return a settlement that is named after the outcome's class, such as `ack` for Ack."""
    return Settlement(settled, type(settled).__name__.lower())
