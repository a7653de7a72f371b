"""The seat: an actor that owns its inbox, control and reflect mailboxes."""

from typing import Final

from msgspec import Struct

from actors.consumer.actor import ConsumerActor
from actors.consumer.desired_state import DesiredState, desired_state
from actors.ports import ConsumerSpec
from actors.system import Address

INBOX: Final = "inbox"
CONTROL: Final = "control"
REFLECT: Final = "reflect"


class SeatSpec(Struct, frozen=True):
    """A seat's three mailboxes and their handlers.

    `holds` are set on the inbox before it is attached.
    """

    handle: str
    inbox: ConsumerSpec
    control: ConsumerSpec
    reflect: ConsumerSpec
    holds: tuple[str, ...] = ()


class SeatActor(ConsumerActor):
    """The consumer of a seat. Control messages never wait behind the inbox.

    Each mailbox has its own state machine, so the message that ends a long run arrives through the
    control mailbox while that run holds the inbox.
    """

    def __init__(self, desired: DesiredState, gateway: Address) -> None:
        assert set(desired.boxes) == {INBOX, CONTROL, REFLECT}
        super().__init__(desired, gateway)


def desired_seat_state(spec: SeatSpec) -> DesiredState:
    """Return the initial state of a seat: nothing attached, and the inbox's holds set."""
    boxes = {INBOX: spec.inbox, CONTROL: spec.control, REFLECT: spec.reflect}
    desired = desired_state(spec.handle, boxes)
    desired.boxes[INBOX].holds = dict.fromkeys(spec.holds)
    return desired
