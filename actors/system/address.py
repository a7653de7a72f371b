"""Actor addresses, and the protocol of what receives their messages."""

import asyncio
from typing import Protocol

from thespian.actors import ActorAddress


class _OnLoop(Protocol):
    loop: asyncio.AbstractEventLoop


class Watcher(Protocol):
    def gone(self, reason: str) -> None:
        """Called when the watched target has stopped."""


class MessageTarget(Protocol):
    """Receives the messages for one address."""

    @property
    def base(self) -> _OnLoop:
        """The system that this target belongs to."""

    def push(self, message: object, sender: Address) -> None:
        """Accept a message. Never raises and never runs the receiver."""

    def watched_by(self, watch: Watcher) -> None:
        """Notify `watch` when this target stops, or now if it has."""

    def unwatched_by(self, watch: Watcher) -> None:
        """Forget `watch`."""


class Address(ActorAddress):
    """The address of one actor in this process, valid across restarts and after it stops.

    Only the system creates addresses, one object per actor. They compare by identity, and hash and
    sort by `number`, the order of creation. Copying returns the same object. Pickling is refused,
    because an address has no meaning in another process.
    """

    __slots__ = ("endpoint", "label", "number")

    def __init__(self, number: int, label: str) -> None:
        self.number = number
        self.label = label
        self.endpoint: MessageTarget

    @property
    def _aaddr(self) -> str:
        """What Thespian calls the address details."""
        return f"/{self.label}~{self.number}"

    def __str__(self) -> str:
        return f"/{self.label}~{self.number}"

    def __repr__(self) -> str:
        return f"<Address /{self.label}~{self.number}>"

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        if other.__class__ is Address or not isinstance(other, ActorAddress):
            return False
        return bool(other.addressDetails == self._aaddr)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:  # type: ignore[override]
        return self.number

    def __lt__(self, other: Address) -> bool:
        return self.number < other.number

    def __copy__(self) -> Address:
        return self

    def __deepcopy__(self, memo: object) -> Address:
        return self

    def __reduce__(self) -> str:
        raise TypeError("an actor's address does not leave its process")
