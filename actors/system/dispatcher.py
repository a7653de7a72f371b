"""The dispatcher: runs system work and ready actors in slices, with the loop's I/O in between.

Each callback of the event loop runs one time slice. In it, the ready actors take turns, and each
handles a few of its messages.
"""

import asyncio
import contextvars
import logging
import time
from collections import deque
from collections.abc import Callable
from random import Random
from typing import Any, Final, Protocol

from actors.system.address import Address
from actors.system.messages import DeadLetter
from actors.system.virtual import VirtualTime

MESSAGES_A_TURN: Final = 16
"""Messages that one actor handles before the next has its turn."""

SLICE_S: Final = 0.002
"""Longest slice in seconds. After it the loop handles its I/O and timers."""

TURNS_A_SLICE: Final = 2048
"""Most turns in one slice, however short they are."""

VIRTUAL_TURNS_A_SLICE: Final = 128
"""Most turns in one slice on a virtual loop, where no time passes while messages run."""


class Runnable(Protocol):
    """A cell, as the dispatcher sees it."""

    address: Address

    @property
    def kind(self) -> str: ...

    def turn(self) -> None: ...


def _no_time() -> float:
    return 0.0


class Dispatcher:
    """Runs cells on one loop. Only the loop's thread touches its state.

    `signals` holds system work (starts, stops, failures), all of which runs before the next
    message. `outbox` holds the actions that the running handler has requested.
    """

    def __init__(self, *, seed: int | None, mailbox_bound: int, shuffle: bool) -> None:
        self.loop: asyncio.AbstractEventLoop
        self.log = logging.getLogger("actors.system")
        self.mailbox_bound = mailbox_bound
        self.ready: deque[Runnable] = deque()
        self.signals: deque[Callable[[], None]] = deque()
        self.outbox: list[tuple[Address | None, Any]] = []
        self.current: Runnable | None = None
        self.armed = False  # a slice is scheduled or running
        self.until = 0.0  # when the running slice must end
        self.turns = TURNS_A_SLICE
        self.time: Callable[[], float] = time.monotonic
        self.dead_letters: dict[str, int] = {}
        self.on_dead_letter: Callable[[DeadLetter], None] | None = None
        self.context = contextvars.Context()
        self._seed = seed
        self._shuffle = shuffle
        self.chance: Random
        self.system_address: Address
        self._numbers = 0

    def new_address(self, label: str) -> Address:
        """Create an address. Addresses are numbered in the order of creation."""
        self._numbers += 1
        return Address(self._numbers, label)

    def forget(self, cell: Runnable) -> None:
        """Called when a cell has stopped."""

    def attach(self, loop: asyncio.AbstractEventLoop) -> None:
        """Bind to `loop`. On a virtual loop, slices are limited by turns instead of time, and the
        default seed comes from the loop."""
        self.loop = loop
        if isinstance(loop, VirtualTime):
            self.time = _no_time
            self._shuffle = self._shuffle or loop.shuffle
            self.turns = VIRTUAL_TURNS_A_SLICE
            if self._seed is None:
                self._seed = loop.random.getrandbits(32)
        self.chance = Random(self._seed)  # noqa: S311 - jitter and order, not a secret

    def arm(self) -> None:
        """Schedule a slice. It runs in the dispatcher's own context, so that the caller's trace ids
        do not leak into other actors' work."""
        if not self.armed:
            self.armed = True
            self.loop.call_soon(self._slice, context=self.context)

    def signal(self, work: Callable[[], None]) -> None:
        """Queue system work, which runs before any actor's next message."""
        self.signals.append(work)
        if not self.armed:
            self.arm()

    def called_by_loop[T](self, work: Callable[[T], None], argument: T) -> None:
        """Run `work` from a loop callback, and handle the resulting messages at once.

        The caller is in the dispatcher's context and outside any slice, so this saves a loop
        iteration, which polls all sockets. With `shuffle` the messages wait for that iteration, so
        that the seed can choose among everything that is ready.
        """
        if self._shuffle or self.armed:
            work(argument)
            return
        self.armed = True
        try:
            work(argument)
        finally:
            self._slice()

    def _slice(self) -> None:
        """Run messages for one slice, then give the loop a turn."""
        self.until = self.time() + SLICE_S
        try:
            if self._shuffle:
                self._run_shuffled()
            else:
                self._run()
        finally:
            self.current = None
            self.armed = False
            if self.ready or self.signals:
                self.arm()

    def _run(self) -> None:
        ready = self.ready
        signals = self.signals
        now = self.time
        until = self.until
        for _ in range(self.turns):
            if signals:
                signals.popleft()()
            elif ready:
                ready.popleft().turn()
            else:
                return
            if now() >= until:
                return

    def _run_shuffled(self) -> None:
        """The simulation's order: any ready actor may be next, chosen by the seed."""
        ready = self.ready
        signals = self.signals
        chance = self.chance
        for _ in range(self.turns):
            if signals:
                signals.popleft()()
            elif ready:
                if len(ready) > 1:
                    ready.rotate(chance.randrange(len(ready)))
                ready.popleft().turn()
            else:
                return

    def report_failure(self, cell: Runnable, error: BaseException) -> None:
        """Log a failure with its traceback. The message being handled is not logged."""
        where = {"actor": str(cell.address), "kind": cell.kind, "error": type(error).__name__}
        self.log.warning("actor_failed", extra=where, exc_info=error)

    def dead_letter(self, to: Address, message: object, sender: Address, reason: str) -> None:
        """Count a dead letter and pass it to `on_dead_letter`. Only the message's type is
        logged."""
        self.dead_letters[reason] = self.dead_letters.get(reason, 0) + 1
        if self.log.isEnabledFor(logging.DEBUG):
            kind = type(message).__name__
            self.log.debug("dead_letter", extra={"to": str(to), "kind": kind, "reason": reason})
        if self.on_dead_letter is not None:
            try:
                self.on_dead_letter(DeadLetter(to, message, sender, reason))
            except Exception as error:
                self.log.error("dead_letter_hook_failed", extra={"error": type(error).__name__})
