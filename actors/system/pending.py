"""Queued messages that can still be withdrawn: timers, termination and child notices."""

from typing import Any, Protocol

from actors.system.address import Address
from actors.system.dispatcher import Dispatcher
from actors.system.messages import Terminated


class Owner(Protocol):
    """The receiver of a pending message: the system's side of one actor."""

    address: Address
    base: Dispatcher
    restarts: int
    timers: dict[str, Timer]
    watches: dict[Address, TerminationWatch]

    def enqueue(self, message: object, sender: Address) -> None: ...

    def effect_ended(self, effect: Any) -> None: ...


class PendingMessage:
    """A future message for one incarnation, dropped if that incarnation ends. `live` is False once
    it was withdrawn or delivered."""

    __slots__ = ("cell", "incarnation", "live")

    def __init__(self, cell: Owner) -> None:
        self.cell = cell
        self.incarnation = cell.restarts
        self.live = True

    def unwrap(self) -> object:
        """Return the message to pass to the handler."""
        raise NotImplementedError


class ChildNotice(PendingMessage):
    """A system message to an incarnation about one of its children."""

    __slots__ = ("message",)

    def __init__(self, cell: Owner, message: object) -> None:
        super().__init__(cell)
        self.message = message

    def unwrap(self) -> object:
        self.live = False
        return self.message


class Timer(PendingMessage):
    """A named timer. When it fires, it is queued in the mailbox, at most once."""

    __slots__ = ("handle", "message", "name")

    def __init__(self, cell: Owner, name: str, after_s: float, message: object) -> None:
        super().__init__(cell)
        self.name = name
        self.message = message
        base = cell.base
        wait_s = max(0.0, after_s)
        self.handle = base.loop.call_later(wait_s, self._due, context=base.context)

    def _due(self) -> None:
        if self.live:
            self.cell.base.called_by_loop(self._enqueue, self.cell)

    def _enqueue(self, cell: Owner) -> None:
        cell.enqueue(self, cell.address)

    def unwrap(self) -> object:
        self.live = False
        del self.cell.timers[self.name]
        return self.message

    def withdraw(self) -> None:
        self.live = False
        self.handle.cancel()


class TerminationWatch(PendingMessage):
    """One actor's watch on the termination of another."""

    __slots__ = ("address", "reason")

    def __init__(self, cell: Owner, address: Address) -> None:
        super().__init__(cell)
        self.address = address
        self.reason = ""

    def gone(self, reason: str) -> None:
        if self.live:
            self.reason = reason
            self.cell.enqueue(self, self.address)

    def unwrap(self) -> object:
        self.live = False
        self.cell.watches.pop(self.address, None)
        return Terminated(self.address, self.reason)
