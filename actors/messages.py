"""The commands and replies that actors send each other. All are frozen and shared by reference."""

from collections.abc import Callable, Sequence

from msgspec import Struct

from actors.delivery import Delivery, Mailbox, Verdict
from actors.fleet.lease import SeatLease
from actors.machines import signals
from actors.machines.retry_policy import RetryPolicy, no_policy
from actors.ports import BeginTurn, ConsumerSpec, ReadMessage
from actors.system import Address

# -- to the gateway, and its answers --------------------------------------------------


class ClearIncarnation(Struct, frozen=True):
    """Release the attachments of incarnations before `incarnation`, and requeue their deliveries.

    `owner` is a stopped consumer; the default is the sender. Answered by `IncarnationCleared`.
    """

    incarnation: int
    owner: Address | None = None


class IncarnationCleared(Struct, frozen=True):
    incarnation: int
    owner: Address


class DropOwner(Struct, frozen=True):
    """`owner` was fenced: drop its attachments and pending settlements without telling the broker.

    Answered by `OwnerDropped`.
    """

    owner: Address


class OwnerDropped(Struct, frozen=True):
    """The gateway has forgotten `owner`."""

    owner: Address


class Flush(Struct, frozen=True):
    """Answered by `Flushed` once no settlement is pending."""


class Flushed(Struct, frozen=True):
    """No settlement is pending."""


class AttachBox(Struct, frozen=True):
    """A consumer's command to attach one of its mailboxes.

    - `reclaim` says to requeue the orphaned deliveries of a shared mailbox first.
    - `patient` says to retry until the broker answers, instead of replying `BoxRefused`.
    - `lease` is the seat lease, or None if the mailbox is read without one.
    - `retry` returns the policy that limits how often a fetched message is delivered.
    """

    box: str
    incarnation: int
    mailbox: Mailbox
    epoch: int
    reclaim: bool
    patient: bool
    lease: SeatLease | None = None
    retry: Callable[[], RetryPolicy | None] = no_policy


class BoxAttached(Struct, frozen=True):
    """The reply to `AttachBox`: the mailbox is attached.

    - `begin` is awaited before each turn. It is None if the mailbox was attached with epoch 0.
    - `can_skip_conversations` says that the mailbox obeys `FetchBox.skipped`.
    """

    box: str
    incarnation: int
    attachment_id: int
    begin: BeginTurn | None = None
    can_skip_conversations: bool = False


class BoxRefused(Struct, frozen=True):
    """The broker did not attach the mailbox; `error` is what it raised."""

    box: str
    incarnation: int
    error: BaseException


class FetchBox(Struct, frozen=True):
    """Carry out a `signals.Pull`. `read` tells a leased mailbox each message's conversation."""

    attachment_id: int
    most: int
    wait_s: float
    skipped: frozenset[str] = frozenset()
    read: ReadMessage | None = None


class Fetched(Struct, frozen=True):
    box: str
    attachment_id: int
    deliveries: Sequence[Delivery]


class FetchFailed(Struct, frozen=True):
    box: str
    attachment_id: int
    reason: str
    is_brief: bool = False


class RecallBox(Struct, frozen=True):
    attachment_id: int


class SettleBox(Struct, frozen=True):
    """Settle these deliveries in order. With `confirm`, `BoxSettled` follows.

    It needs no attachment, because a handler may end after its mailbox was released. Nothing is
    settled once `lease` has ended.
    """

    box: str
    incarnation: int
    verdicts: Sequence[tuple[Delivery, Verdict]]
    confirm: bool
    lease: SeatLease | None = None


class BoxSettled(Struct, frozen=True):
    box: str
    incarnation: int


class ReleaseBox(Struct, frozen=True):
    attachment_id: int


class BoxReleased(Struct, frozen=True):
    box: str
    attachment_id: int


class InFlight(Struct, frozen=True):
    """One unsettled delivery. `held_s` is the time since it was fetched."""

    mailbox: Mailbox
    position: int
    count: int | None
    held_s: float


class ListInFlight(Struct, frozen=True):
    """Answered by a tuple of InFlight."""


# -- to consumers, and their answers --------------------------------------------------


class StartConsumer(Struct, frozen=True):
    """Attach every mailbox. Answered by `ConsumerStarted` when all are attached."""

    epoch: int
    reclaim: bool = False
    lease: SeatLease | None = None


class ConsumerStarted(Struct, frozen=True):
    name: str


class AttachMailbox(Struct, frozen=True):
    """Attach one mailbox with the spec `consumed`. Answered by `ConsumerStarted` or
    `AttachRefused`.

    A handler of the previous attachment that still runs ends before the next one starts.
    """

    box: str
    consumed: ConsumerSpec
    epoch: int


class AttachRefused(Struct, frozen=True):
    """The mailbox was not attached; `error` says why."""

    error: BaseException


class DetachMailbox(Struct, frozen=True):
    """Detach one mailbox, so that no further handler starts.

    Answered by `MailboxDetached` when the broker confirms, or after a second. A running handler is
    not waited for, and its outcome still applies.
    """

    box: str


class MailboxDetached(Struct, frozen=True):
    """`was_attached` is False if there was nothing to detach."""

    was_attached: bool


class DrainConsumer(Struct, frozen=True):
    """Finish running turns, requeue the rest and release all mailboxes. Answered by `Drained`."""


class CancelTurns(Struct, frozen=True):
    """Cancel the running turns of a draining consumer."""


class SetUnconfirmed(Struct, frozen=True):
    """Start no turns while the node's session is unconfirmed (`on`)."""

    on: bool


class MailDuringDrain(Struct, frozen=True):
    """A seat of a draining node requeued a message, which now waits for the next owner."""

    seat: Address


class SeatFenced(Struct, frozen=True):
    """The seat's lease has ended, and the seat has stopped working. Sent once."""

    name: str
    reason: str


class ConsumerRestarted(Struct, frozen=True):
    """A failed consumer has restarted."""

    name: str


class Drained(Struct, frozen=True):
    """All mailboxes are released and no message is in flight. `cut` lists the cancelled turns."""

    name: str
    cut: tuple[str, ...]


class BoxState(Struct, frozen=True):
    """The state of one mailbox's consumer. `running` is the key of the running partition."""

    box: str
    state: str
    attached: bool
    quiesced: bool
    deferred: bool
    paused: bool
    holds: tuple[str, ...]
    in_flight: int
    running: str | None


class Brake(Struct, frozen=True):
    """Set or lift a hold, quiesce or pause on one mailbox. Answered by `Braked`."""

    box: str
    signal: signals.Brake


class Braked(Struct, frozen=True):
    """The mailbox's state before the signal; None if there is no such mailbox."""

    before: BoxState | None


class Describe(Struct, frozen=True):
    """Answered by `Description`."""


class Description(Struct, frozen=True):
    name: str
    boxes: tuple[BoxState, ...]


class Stepped(Struct, frozen=True):
    """One step of a consumer machine: its input, both states and the class names of its effects."""

    box: str
    given: str
    before: str
    after: str
    effects: tuple[str, ...]


class TraceConsumer(Struct, frozen=True):
    """Call `heard` with each step of every mailbox; None ends that. Answered by `Description`.

    The callback runs inside the actor, so it must not block or raise.
    """

    heard: Callable[[Stepped], None] | None


# -- to the root, from outside --------------------------------------------------------


class StartNode(Struct, frozen=True):
    """Answered by `NodeStarted` when every seat is established and routing runs."""


class NodeStarted(Struct, frozen=True):
    seats: int


class NotStarted(Struct, frozen=True):
    """The node cannot start; `why` names the process that has its id."""

    why: str


class DrainNode(Struct, frozen=True):
    """Answered by `NodeDrained`, at the latest a few seconds after `bound_s`."""

    bound_s: float


class NodeDrained(Struct, frozen=True):
    """The result of a drain.

    `cut` lists the cancelled turns as (consumer, conversation). `stuck` lists the consumers that
    could not release their mailboxes, or the gateway if settlements are still pending.
    """

    cut: tuple[tuple[str, str], ...]
    stuck: tuple[str, ...]


class AddConsumer(Struct, frozen=True):
    """Create a detached consumer with these mailboxes, unless it exists. Answered by its
    address."""

    name: str
    boxes: tuple[str, ...]


class LocateConsumer(Struct, frozen=True):
    """Answered by the address of the consumer of this name, or of the gateway, or None."""

    name: str
