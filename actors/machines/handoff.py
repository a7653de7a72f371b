"""State machine for one seat on one node: acquire, establish, hold, release.

The node first writes the seat's lease row (`WriteClaim`). It then starts the seat's actor and
attaches its mailboxes (`Establish`).

A seat leaves a node in one of two ways:

- Voluntary: running turns may finish, other messages are requeued, and the lease row is marked
  free.
- Fenced: another node may already own the seat. The node settles nothing and writes nothing.

If the teardown fails, the seat is stuck (`UNDEAD`): the node keeps the lease, runs no turns and
retries at every renewal.

The caller carries out effects in order and answers each with the matching input. When the session
ends, it sends `Fence` to every seat.
"""

from collections.abc import Callable
from enum import Enum
from typing import Any, Final

from msgspec import Struct

from actors.fleet.lease import Lease
from actors.machines.signals import IllegalInput

ALARM_BEATS: Final = 20
"""Renewals between two alarms for a stuck seat."""

LOST_CLAIM: Final = "not claimed"

UNPREPARED: Final = "it could not be established"


class State(Enum):
    FREE = "free"
    CLAIMING = "claiming"
    ESTABLISHING = "establishing"
    HELD = "held"
    LEAVING = "leaving"
    UNDEAD = "undead"
    RELEASING = "releasing"
    FENCING = "fencing"


# -- inputs -------------------------------------------------------------------------------


class Take(Struct, frozen=True):
    """Acquire the seat. `row` is its last known row."""

    row: Lease | None


class Claimed(Struct, frozen=True):
    row: Lease


class NotClaimed(Struct, frozen=True):
    """Another node wrote first, or the result is unknown. The watch shows what happened."""


class Established(Struct, frozen=True):
    """Every mailbox is attached."""


class NotEstablished(Struct, frozen=True):
    """Establishing the seat failed, so it must be torn down."""


class GiveUp(Struct, frozen=True):
    """Release the seat voluntarily. `to` is the next owner; `ordered`: an operator asked."""

    reason: str
    to: str = ""
    ordered: bool = False


class Empty(Struct, frozen=True):
    """The seat has no attached mailbox and no message in flight."""


class NotEmpty(Struct, frozen=True):
    """The teardown did not finish."""


class Beat(Struct, frozen=True):
    """The session was renewed."""


class Fence(Struct, frozen=True):
    """The node has lost the seat, or will have before it reaches the broker again."""

    reason: str


class Forsaken(Struct, frozen=True):
    """The seat is removed from this process."""


class Released(Struct, frozen=True):
    """The row is free, or already belongs to another node."""


class NotReleased(Struct, frozen=True):
    """The result of the release write is unknown."""


Input = (
    Take
    | Claimed
    | NotClaimed
    | Established
    | NotEstablished
    | GiveUp
    | Empty
    | NotEmpty
    | Beat
    | Fence
    | Forsaken
    | Released
    | NotReleased
)

# -- effects ------------------------------------------------------------------------------


class WriteClaim(Struct, frozen=True):
    row: Lease | None


class Establish(Struct, frozen=True):
    """Start the seat under this row."""

    row: Lease


class Drain(Struct, frozen=True):
    """Let running turns finish within the drain timeout, and requeue the other messages."""


class Forsake(Struct, frozen=True):
    """Stop the seat at once, without settling anything at the broker."""


class WriteRelease(Struct, frozen=True):
    """Mark the row free. `unprepared`: this node could not establish the seat."""

    row: Lease
    to: str
    ordered: bool
    unprepared: bool = False


class Gone(Struct, frozen=True):
    """The seat has left this node. `voluntary`: it was released, not fenced."""

    voluntary: bool
    reason: str


class Alarm(Struct, frozen=True):
    """The seat has been stuck for this many renewals."""

    beats: int


Effect = WriteClaim | Establish | Drain | Forsake | WriteRelease | Gone | Alarm


class Handoff:
    """The hand-off state machine of one seat."""

    def __init__(self) -> None:
        self.state = State.FREE
        self.row: Lease | None = None
        self.reason = ""
        self.beats = 0
        self.was_held = False
        self._given_up: GiveUp | None = None  # an order to release that came during the claim
        self._writing = False  # a `WriteRelease` has no answer yet
        self._unprepared = False
        self._to = ""
        self._ordered = False
        self._effects: list[Effect] = []

    def step(self, given: Input) -> list[Effect]:
        """Apply one input and return its effects in order. IllegalInput changes nothing."""
        handler = _TABLE.get((self.state, type(given)))
        if handler is None:
            if type(given) in _IGNORED:
                return []
            raise IllegalInput(f"{type(given).__name__} while {self.state.value}")
        handler(self, given)
        effects = self._effects
        self._effects = []
        return effects

    # -- acquiring ------------------------------------------------------------------------

    def _take(self, signal: Take) -> None:
        self.state = State.CLAIMING
        self.was_held = False
        self.beats = 0
        self._do(WriteClaim(signal.row))

    def _give_up_claim(self, signal: GiveUp) -> None:
        """Remember to release the seat once the claim is answered. An operator's order wins."""
        if self._given_up is None or signal.ordered:
            self._given_up = signal

    def _claimed(self, signal: Claimed) -> None:
        self.row = signal.row
        if self._given_up is not None:
            self._give_up(self._given_up)
            return
        self.state = State.ESTABLISHING
        self._do(Establish(signal.row))

    def _not_claimed(self, _: NotClaimed) -> None:
        self._forget(LOST_CLAIM, voluntary=False)

    def _claimed_too_late(self, signal: Claimed) -> None:
        """The session ended during the claim, so the written row is already void."""
        self._forget(self.reason, voluntary=False)

    def _fence_claim(self, signal: Fence) -> None:
        self.state = State.FENCING
        self.reason = signal.reason

    def _established(self, _: Established) -> None:
        self.state = State.HELD
        self.was_held = True

    def _not_established(self, _: NotEstablished) -> None:
        self.state = State.LEAVING
        self.reason = UNPREPARED
        self._unprepared = True
        self._do(Drain())

    # -- voluntary release ----------------------------------------------------------------

    def _give_up(self, signal: GiveUp) -> None:
        self.state = State.LEAVING
        self.reason = signal.reason
        self._to = signal.to
        self._ordered = signal.ordered
        self._do(Drain())

    def _redirect(self, signal: GiveUp) -> None:
        """Let an operator change the next owner until the release is written."""
        if signal.ordered:
            self._to = signal.to
            self._ordered = True

    def _empty(self, _: Empty) -> None:
        self.state = State.RELEASING
        self._write_release()

    def _write_release(self) -> None:
        assert self.row is not None
        self._writing = True
        self._do(WriteRelease(self.row, self._to, self._ordered, self._unprepared))

    def _not_empty(self, _: NotEmpty) -> None:
        self.state = State.UNDEAD
        self.beats = 0

    def _try_again(self, _: Beat) -> None:
        self.beats += 1
        if self.beats % ALARM_BEATS == 0:
            self._do(Alarm(self.beats))
        self._do(Drain())

    def _released(self, _: Released) -> None:
        self._forget(self.reason, voluntary=True)

    def _not_released(self, _: NotReleased) -> None:
        """Keep the seat idle, and retry the write at the next `Beat` or `GiveUp`."""
        self._writing = False

    def _release_again(self, signal: Beat | GiveUp) -> None:
        if isinstance(signal, GiveUp):
            self._redirect(signal)
        if not self._writing:
            self._write_release()

    # -- fencing --------------------------------------------------------------------------

    def _fence(self, signal: Fence) -> None:
        self.state = State.FENCING
        self.reason = signal.reason
        self._do(Forsake())

    def _fence_released(self, signal: Fence) -> None:
        """Forget the seat: only its row is left, and that row's session has ended."""
        self._forget(signal.reason, voluntary=True)

    def _forsaken(self, _: Forsaken) -> None:
        self._forget(self.reason, voluntary=False)

    def _forget(self, reason: str, *, voluntary: bool) -> None:
        self.state = State.FREE
        self.row = None
        self.reason = ""
        self._to = ""
        self._ordered = False
        self._given_up = None
        self._writing = False
        self._unprepared = False
        self._do(Gone(voluntary, reason))

    def _do(self, effect: Effect) -> None:
        self._effects.append(effect)


type Handler = Callable[[Handoff, Any], None]

_TABLE: Final[dict[tuple[State, type], Handler]] = {
    (State.FREE, Take): Handoff._take,
    (State.CLAIMING, Claimed): Handoff._claimed,
    (State.CLAIMING, NotClaimed): Handoff._not_claimed,
    (State.CLAIMING, GiveUp): Handoff._give_up_claim,
    (State.CLAIMING, Fence): Handoff._fence_claim,
    (State.ESTABLISHING, Established): Handoff._established,
    (State.ESTABLISHING, NotEstablished): Handoff._not_established,
    (State.ESTABLISHING, GiveUp): Handoff._give_up,
    (State.ESTABLISHING, Fence): Handoff._fence,
    (State.HELD, GiveUp): Handoff._give_up,
    (State.HELD, Fence): Handoff._fence,
    (State.LEAVING, GiveUp): Handoff._redirect,
    (State.LEAVING, Empty): Handoff._empty,
    (State.LEAVING, NotEmpty): Handoff._not_empty,
    (State.LEAVING, Fence): Handoff._fence,
    (State.UNDEAD, GiveUp): Handoff._redirect,
    (State.UNDEAD, Empty): Handoff._empty,
    (State.UNDEAD, Beat): Handoff._try_again,
    (State.UNDEAD, Fence): Handoff._fence,
    (State.RELEASING, Released): Handoff._released,
    (State.RELEASING, NotReleased): Handoff._not_released,
    (State.RELEASING, Beat): Handoff._release_again,
    (State.RELEASING, GiveUp): Handoff._release_again,
    (State.RELEASING, Fence): Handoff._fence_released,
    (State.FENCING, Forsaken): Handoff._forsaken,
    (State.FENCING, Claimed): Handoff._claimed_too_late,
    (State.FENCING, NotClaimed): Handoff._forsaken,
}

_IGNORED: Final = frozenset(
    {Beat, Fence, GiveUp, Established, NotEstablished, Empty, NotEmpty, Released, NotReleased}
)
"""Inputs that may arrive late or twice. They are ignored where the table has no entry."""
