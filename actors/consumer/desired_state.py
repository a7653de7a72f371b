"""The desired state of a consumer, which survives its restarts.

It says which mailboxes are attached under which lease, which holds are set, and who waits for a
reply. Incarnations share no other state, and only the consumer's own actor writes to it.
"""

from collections.abc import Callable, Mapping

from msgspec import Struct, field

from actors.fleet.lease import SeatLease
from actors.messages import Stepped
from actors.ports import ConsumerSpec
from actors.system import Address


class DesiredMailbox(Struct):
    """What the consumer has been told to do with one mailbox.

    - `attached` says whether the mailbox should be attached. It is the goal, not the current state.
    - `reclaim` says to requeue the orphaned deliveries of a shared mailbox first.
    - `lease` is the seat lease under which the mailbox is read, if any.
    - `holds` is an ordered set of the holds on the mailbox.
    - `watcher` is called with each step of the mailbox's state machine.
    - `attached_reply_to` and `detached_reply_to` get a reply when that goal is reached.
    """

    spec: ConsumerSpec | None = None
    attached: bool = False
    epoch: int = 0
    reclaim: bool = False
    lease: SeatLease | None = None
    quiesced: bool = False
    holds: dict[str, None] = field(default_factory=dict)
    watcher: Callable[[Stepped], None] | None = None
    attached_reply_to: Address | None = None
    detached_reply_to: Address | None = None


class DesiredState(Struct):
    """What one consumer has been told to do. It survives the consumer's restarts.

    - `boxes` has the desired state of each of its mailboxes.
    - `incarnation` tells the runs of the consumer's actor apart.
    - `leaving` is set from the start of a drain.
    - `established_reply_to` and `drained_reply_to` get a reply when that state is reached.
    - `cancelled_turns` has the keys of the turns that the consumer has cancelled.
    """

    name: str
    boxes: dict[str, DesiredMailbox]
    incarnation: int = 0
    paused: bool = False
    leaving: bool = False
    established_reply_to: Address | None = None
    drained_reply_to: Address | None = None
    cancelled_turns: list[str] = field(default_factory=list)


def desired_state(name: str, boxes: Mapping[str, ConsumerSpec | None]) -> DesiredState:
    """Return the state of a consumer that has these mailboxes, none of them attached."""
    return DesiredState(name, {box: DesiredMailbox(spec) for box, spec in boxes.items()})
