"""The states, inputs and effects of the consumer state machine."""

from collections.abc import Mapping
from enum import Enum

from msgspec import Struct

from actors.delivery import (
    BatchOptions,
    Delivery,
    Outcome,
    PartialOutcome,
    Partition,
    ReceivedMessage,
    Verdict,
)
from actors.machines.retry_policy import Backoff

type Verdicts = list[tuple[Delivery, Verdict]]


class State(Enum):
    """The consumer's state. Holds, quiesce and pause are flags beside it, not states."""

    DETACHED = "detached"
    RESTING = "resting"
    PULLING = "pulling"
    COLLECTING = "collecting"
    BACKING_OFF = "backing_off"
    RUNNING = "running"
    SETTLING = "settling"


class IllegalInput(Exception):
    """The input is not legal in this state. The machine is unchanged."""


# -- inputs ---------------------------------------------------------------------------


class Attached(Struct, frozen=True):
    """The mailbox is attached. `Pulled` may change `options` and `backoff` later.

    `can_skip_conversations` says that the mailbox obeys `Pull.skipped`, as a leased one does.
    """

    options: BatchOptions
    backoff: Backoff = Backoff()
    can_skip_conversations: bool = False


class Pulled(Struct, frozen=True):
    """A pull from the mailbox has ended at the time `now`, in seconds.

    - `messages` were decoded, and the deliveries in `spoiled` could not be.
    - `backoff`, if given, replaces the one from `Attached`.
    - `head_starts` has the seconds by which waiting conversations count as older. If it is None,
      the last ones stay.
    """

    messages: tuple[ReceivedMessage, ...]
    now: float
    options: BatchOptions
    spoiled: tuple[Delivery, ...] = ()
    backoff: Backoff | None = None
    head_starts: Mapping[str, float] | None = None


class PullFailed(Struct, frozen=True):
    """The broker did not answer the pull."""


class Ended(Struct, frozen=True):
    """The handler of run `number` returned this outcome."""

    number: int
    outcome: Outcome | PartialOutcome


class Settled(Struct, frozen=True):
    """The last `Settle` is done."""


class Fired(Struct, frozen=True):
    """The named timer fired."""

    timer: str


class Quiesce(Struct, frozen=True):
    """Start nothing new and let the running handler finish. `Unquiesce` undoes it."""


class Unquiesce(Struct, frozen=True):
    """Undo `Quiesce` and end the wait after a `Defer`. Holds stay."""


class Hold(Struct, frozen=True):
    """Add a named hold. The consumer starts nothing new while it has any hold."""

    name: str


class Lift(Struct, frozen=True):
    """Remove the named hold."""

    name: str


class Pause(Struct, frozen=True):
    """Start nothing new, permanently, because the client is draining."""


class Drain(Struct, frozen=True):
    """Pause, and release the mailbox as soon as no handler runs."""


class Cut(Struct, frozen=True):
    """Stop waiting for the running handlers: requeue their messages and ignore the outcomes."""


class Detach(Struct, frozen=True):
    """Release the mailbox. A running handler's outcome still applies."""


Input = (
    Attached
    | Pulled
    | PullFailed
    | Ended
    | Settled
    | Fired
    | Quiesce
    | Unquiesce
    | Hold
    | Lift
    | Pause
    | Drain
    | Cut
    | Detach
)

Brake = Quiesce | Unquiesce | Hold | Lift | Pause
"""The inputs with which an operator or an embedding program stops and resumes a consumer."""

# -- effects --------------------------------------------------------------------------


class Pull(Struct, frozen=True):
    """Fetch up to `most` messages, waiting up to `wait_s`. Answer `Pulled` or `PullFailed`.

    New and failed messages of the `skipped` conversations stay in the mailbox, in their order.
    """

    most: int
    wait_s: float
    skipped: frozenset[str] = frozenset()


class Recall(Struct, frozen=True):
    """End the outstanding pull. It still returns the messages that were already sent."""


class Discard(Struct, frozen=True):
    """Settle deliveries that no handler will run. The caller sends no `Settled`."""

    verdicts: tuple[tuple[Delivery, Verdict], ...]


class Run(Struct, frozen=True):
    """Run the handler on these messages. Answer `Ended` with the same `number`."""

    number: int
    partition: Partition


class Abandon(Struct, frozen=True):
    number: int


class Settle(Struct, frozen=True):
    """Settle deliveries. If `confirmed`, answer with `Settled` once the broker has confirmed."""

    verdicts: tuple[tuple[Delivery, Verdict], ...]
    confirmed: bool


class StartTimer(Struct, frozen=True):
    name: str
    after_s: float


class StopTimer(Struct, frozen=True):
    name: str


class Release(Struct, frozen=True):
    """Release the attachment. Emitted once, after the requeues."""


Effect = Pull | Recall | Discard | Run | Abandon | Settle | StartTimer | StopTimer | Release
