"""`Ending` describes a turn that will not run again, for the features' `ended` hooks.

The turn has answered, was stopped, or has failed for the last time. A hook uses this to tell a
person, for example.
"""

from collections.abc import Sequence

from msgspec import Struct

from crewlet.broker.queue.decode import conversation_identity, partition_key
from crewlet.events import Event
from crewlet.turns.build import charge_of, turn_event
from crewlet.turns.contract.attempt_state import AttemptState
from crewlet.turns.contract.outcomes import Unusable
from crewlet.turns.contract.turn import Abandon, Ack, Conversation, Nak, SeatView, Suspend, Turn
from crewlet.turns.messages.constituent import lenient_constituent_of


class Ending(Struct, frozen=True, kw_only=True):
    """How a turn has ended.

    - `events` are its messages. If `outcome` is a Nak, they become dead letters.
    - `has_model` is true if the model loop or an agent program ran the turn.
    - `goes_on` is true if a colleague's reply or the end of a long run will continue its task.
    """

    turn: Turn
    events: tuple[Event, ...]
    outcome: Ack | Abandon | Nak | Suspend
    state: AttemptState
    has_model: bool
    goes_on: bool = False

    @property
    def has_given_up(self) -> bool:
        """Whether the node or a model abandoned the turn. False if a user's code chose to."""
        if not isinstance(self.outcome, Abandon):
            return False
        return self.has_model or bool(self.state.guard) or isinstance(self.outcome, Unusable)


def bare_turn(handle: str, turn_id: str, events: Sequence[Event]) -> Turn:
    """Stand in for a turn that could not be built, or whose process has died. It cannot be run."""
    constituents = [lenient_constituent_of(event) for event in events]
    return Turn(
        turn_id=turn_id,
        seat=SeatView(handle=handle, name=handle, unit="", goal=""),
        company="",
        conversation=Conversation(
            partition_key=partition_key(events[0]),
            conversation_identity=conversation_identity(events[0]),
        ),
        events=tuple(map(turn_event, constituents)),
        work_item=charge_of(constituents).work_item,
    )
