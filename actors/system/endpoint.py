"""The targets of addresses that are not actors."""

import asyncio
import queue

from actors.system.address import Address, Watcher
from actors.system.dispatcher import Dispatcher


class _NonActorTarget:
    """Base of targets that are not actors. They never stop, so watching them does nothing."""

    __slots__ = ()

    def watched_by(self, watch: Watcher) -> None:
        """Do nothing."""

    def unwatched_by(self, watch: Watcher) -> None:
        """Do nothing."""


class StoppedActor(_NonActorTarget):
    """The target of an address whose actor has stopped."""

    __slots__ = ("address", "base", "reason")

    def __init__(self, base: Dispatcher, address: Address, reason: str) -> None:
        self.base = base
        self.address = address
        self.reason = reason

    def push(self, message: object, sender: Address) -> None:
        self.base.dead_letter(self.address, message, sender, "gone")

    def watched_by(self, watch: Watcher) -> None:
        watch.gone(self.reason)


class NoSender(_NonActorTarget):
    """The sender of messages from outside the system. Replies to it become dead letters."""

    __slots__ = ("address", "base")

    def __init__(self, base: Dispatcher, address: Address) -> None:
        self.base = base
        self.address = address

    def push(self, message: object, sender: Address) -> None:
        self.base.dead_letter(self.address, message, sender, "no_actor")


class PendingReply(_NonActorTarget):
    """The reply target of one `aask`. The first message is the reply."""

    __slots__ = ("address", "base", "future")

    def __init__(self, base: Dispatcher, address: Address, future: asyncio.Future[object]) -> None:
        self.base = base
        self.address = address
        self.future = future

    def push(self, message: object, sender: Address) -> None:
        if self.future.done():
            self.base.dead_letter(self.address, message, sender, "gone")
        else:
            self.future.set_result(message)


class External(_NonActorTarget):
    """The mailbox of another thread, for Thespian's blocking `ask` and `listen`."""

    __slots__ = ("address", "base", "mail")

    def __init__(self, base: Dispatcher, address: Address, bound: int) -> None:
        self.base = base
        self.address = address
        self.mail: queue.Queue[object] = queue.Queue(bound)

    def push(self, message: object, sender: Address) -> None:
        try:
            self.mail.put_nowait(message)
        except queue.Full:
            self.base.dead_letter(self.address, message, sender, "full")
