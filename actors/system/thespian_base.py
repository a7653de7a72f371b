"""Makes this runtime a "system base" (a backend) of the actor library Thespian.

`thespian.actors.ActorSystem` calls these methods, from any thread. Their camel-case names are
Thespian's.

Each actor lives in a `Cell`, which holds its address and mailbox. Code outside the system gets
its replies in the mailbox of an `External`. `tops` has the cells of the actors without a parent.
"""

import asyncio
import concurrent.futures
import queue
import sys
import threading
import time
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from typing import Any, Final

from thespian.actors import (
    ActorAddress,
    ActorSystem,
    ActorSystemFailure,
    DeadEnvelope,
    InvalidActorAddress,
    ThespianGeneration,
)

from actors.system.actor_cell import ActorCell
from actors.system.address import Address
from actors.system.cell import Cell
from actors.system.dispatcher import Dispatcher, Runnable
from actors.system.endpoint import External, NoSender, StoppedActor
from actors.system.refusal import refuse
from actors.system.running_cell import ActorHooks
from actors.system.supervision import RESTART
from actors.system.thespian_cell import ThespianCell
from actors.system.thespian_types import (
    ThespianActor,
    class_of,
    dead_envelope,
    fits,
    is_internal,
    no_class,
    no_system_for,
    seconds,
)

VERSION: Final = "4.0.1"
"""The Thespian version that the cells were written against."""

SHUTDOWN_S: Final = 10.0
"""Seconds that the blocking `shutdown` waits for the actors to end."""


class LoopThread:
    """Runs an event loop until `stop`. The thread is a daemon: it never keeps a process up."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="actors", daemon=True)
        self._thread.start()

    @property
    def ident(self) -> int:
        ident = self._thread.ident
        assert ident is not None
        return ident

    def _run(self) -> None:
        asyncio.set_event_loop(self.loop)
        try:
            self.loop.run_forever()
        finally:
            self.loop.close()

    def stop(self, timeout_s: float) -> None:
        """End the loop; wait for the thread up to `timeout_s` seconds."""
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(timeout_s)


class ThespianContext:
    """The per-thread context that `ActorSystem.private()` returns."""

    def __init__(self, base: ThespianBase, mailbox: External) -> None:
        self._base = base
        self._mailbox = mailbox

    def tell(self, to: ActorAddress, message: object) -> None:
        """Send a message. Replies arrive at this context."""
        self._base.tell_from(self._mailbox, to, message)

    def ask(
        self, to: ActorAddress, message: object, timeout: timedelta | float | None = None
    ) -> object:
        """Send and wait for the next message to this context."""
        return self._base.ask_from(self._mailbox, to, message, timeout)

    def listen(self, timeout: timedelta | float | None = None) -> object:
        """Wait for the next message to this context."""
        return self._base.listen_for(self._mailbox, timeout)

    def newPrimaryActor(self, *args: Any) -> Address:
        """Create a top-level actor."""
        return self._base.newPrimaryActor(*args)

    def exit_context(self) -> None:
        """Close this context. Later messages to it become dead letters."""
        self._mailbox.address.endpoint = StoppedActor(self._base, self._mailbox.address, "closed")


class ThespianBase(Dispatcher):
    """Thespian's system base interface. A program without a loop gets one in a thread.

    Any thread may call these methods. `ask`, `listen` and `shutdown` block, so on the loop's own
    thread the first two raise and `shutdown` only starts the shutdown.
    """

    def __init__(
        self, *, seed: int | None = None, mailbox_bound: int = 10_000, shuffle: bool = False
    ) -> None:
        super().__init__(seed=seed, mailbox_bound=mailbox_bound, shuffle=shuffle)
        self.capabilities: dict[str, Any] = {}
        self.tops: dict[Address, Cell] = {}
        self.global_names: dict[str, Address] = {}
        self.dead_letter_handler: Address | None = None
        self.closing = False
        self._thread: int | None = None
        self._own_thread: LoopThread | None = None
        self.no_sender = self.new_address("nobody")
        self.no_sender.endpoint = NoSender(self, self.no_sender)
        self.system_address = self.new_address("ActorSys")
        self.system_address.endpoint = NoSender(self, self.system_address)
        self._external = self._new_external()
        self.bind(None)

    def _new_external(self) -> External:
        address = self.new_address("external")
        address.endpoint = mailbox = External(self, address, self.mailbox_bound)
        return mailbox

    def bind(self, system: ActorSystem | None) -> None:
        """Share the capabilities of the `ActorSystem` that was given this base."""
        if system is not None:
            system.capabilities.update(self.capabilities)
            self.capabilities = system.capabilities
        self.capabilities.setdefault("Python Version", tuple(sys.version_info))
        self.capabilities.setdefault("Thespian Version", VERSION)
        self.capabilities.setdefault("Thespian Generation", ThespianGeneration)
        self.capabilities.setdefault("Thespian ActorSystem Name", "asyncio")
        self.capabilities.setdefault("Thespian ActorSystem Version", 1)
        self.capabilities.setdefault("Thespian Watch Supported", True)

    # -- threads

    def bind_loop(self) -> None:
        """Bind to the running loop, once. Raises RuntimeError without one."""
        if self._thread is None:
            self.attach(asyncio.get_running_loop())
            self._thread = threading.get_ident()

    def require_loop(self, verb: str) -> None:
        """Bind if necessary. Raise RuntimeError on any thread but the loop's."""
        self.bind_loop()
        if threading.get_ident() != self._thread:
            raise RuntimeError(f"{verb}: only on the thread of the system's loop")

    def _on_loop_thread(self) -> bool:
        """True on the loop's thread. Binds first, to the running loop or to a new one."""
        if self._thread is None:
            try:
                self.bind_loop()
            except RuntimeError:
                self._own_thread = LoopThread()
                self.attach(self._own_thread.loop)
                self._thread = self._own_thread.ident
        return threading.get_ident() == self._thread

    def _call[T](self, work: Callable[[], T]) -> T:
        """Run `work` on the loop's thread and return its result."""
        if self._on_loop_thread():
            return work()
        if self.closing and self.loop.is_closed():
            raise ActorSystemFailure("the actor system is shut down")
        done: concurrent.futures.Future[T] = concurrent.futures.Future()

        def run() -> None:
            try:
                done.set_result(work())
            except BaseException as error:
                done.set_exception(error)

        self.loop.call_soon_threadsafe(run)
        return done.result()

    # -- Thespian's system base methods

    def newPrimaryActor(
        self,
        cls: type[ThespianActor] | str,
        requirements: dict[str, Any] | None = None,
        global_name: str | None = None,
        source_hash: str | None = None,
    ) -> Address:
        """Create a top-level actor. Raises what its constructor raises."""
        return self._call(lambda: self.create(None, cls, requirements, global_name, source_hash))

    def create(
        self,
        parent: ThespianCell | None,
        cls: type[ThespianActor] | str,
        requirements: dict[str, Any] | None,
        global_name: str | None,
        source_hash: str | None,
    ) -> Address:
        """Create an actor immediately, as Thespian does. If that fails, a child is reported to its
        parent as exited, and a top-level actor raises."""
        if source_hash is not None:
            refuse("sourced loading")
        if global_name and global_name in self.global_names:
            return self.global_names[global_name]
        actor_class = class_of(cls)
        if not isinstance(actor_class, type) or not issubclass(actor_class, ThespianActor):
            raise no_class(cls)
        cell: Cell
        if issubclass(actor_class, ActorHooks):
            cell = ActorCell(self, parent, actor_class, (), "", RESTART)
            self._register(cell, global_name)
            self.signal(cell.start)
            return cell.address
        cell = ThespianCell(self, parent, actor_class)
        self._register(cell, global_name)
        cell.globalName = global_name
        try:
            if not fits(actor_class, self.capabilities, requirements):
                raise no_system_for(actor_class)
            cell.construct(requirements)
        except BaseException as error:
            cell.stop(f"not created: {type(error).__name__}")
            if parent is None or not isinstance(error, Exception):
                raise
        return cell.address

    def _register(self, cell: Cell, global_name: str | None) -> None:
        if cell.parent is None:
            self.tops[cell.address] = cell
        else:
            cell.parent.adopt(cell)
        if global_name:
            self.global_names[global_name] = cell.address

    def adopt_top(self, cell: Cell) -> None:
        self.tops[cell.address] = cell

    def forget(self, cell: Runnable) -> None:
        """Remove all registrations of a stopped cell."""
        self.tops.pop(cell.address, None)
        if self.dead_letter_handler is cell.address:
            self.dead_letter_handler = None
        if isinstance(cell, ThespianCell) and cell.globalName:
            self.global_names.pop(cell.globalName, None)

    def resolve(self, to: ActorAddress) -> Address:
        """Return the `Address` for a Thespian address. An unknown one acts as a stopped actor."""
        if isinstance(to, Address):
            return to
        if not isinstance(to, ActorAddress):
            raise InvalidActorAddress(to, "not a valid ActorAddress")
        cells = list(self.tops.values())
        while cells:
            cell = cells.pop()
            if cell.address == to:
                return cell.address
            cells.extend((cell.children or {}).values())
        unknown = self.new_address("unknown")
        unknown.endpoint = StoppedActor(self, unknown, "unknown")
        return unknown

    def tell(self, to: ActorAddress, message: object) -> None:
        """Send a message from outside the system, from any thread.

        On the loop's thread, replies become dead letters: use `aask`. On other threads, `listen`
        returns them.
        """
        if self._on_loop_thread():
            self.resolve(to).endpoint.push(message, self.no_sender)
        else:
            self.tell_from(self._external, to, message)

    def tell_from(self, sender: External, to: ActorAddress, message: object) -> None:
        if self._on_loop_thread():
            self.resolve(to).endpoint.push(message, sender.address)
        elif not self.loop.is_closed():
            self.loop.call_soon_threadsafe(self.tell_from, sender, to, message)

    def ask(
        self, to: ActorAddress, message: object, timeout: timedelta | float | None = None
    ) -> object:
        """Send a message and block for the next message to this program, or None after `timeout`.
        Raises on the loop's thread: await `aask` there."""
        return self.ask_from(self._external, to, message, timeout)

    def ask_from(
        self,
        sender: External,
        to: ActorAddress,
        message: object,
        timeout: timedelta | float | None,
    ) -> object:
        self._refuse_to_block("ask")
        self.tell_from(sender, to, message)
        return self.listen_for(sender, timeout)

    def listen(self, timeout: timedelta | float | None = None) -> object:
        """Thespian's blocking listen: the next message for this program, or None."""
        return self.listen_for(self._external, timeout)

    def listen_for(self, mailbox: External, timeout: timedelta | float | None) -> object:
        self._refuse_to_block("listen")
        deadline = None if timeout is None else time.monotonic() + seconds(timeout)
        while True:
            try:
                left = None if deadline is None else max(0.0, deadline - time.monotonic())
                message = mailbox.mail.get(timeout=left)
            except queue.Empty:
                return None
            if not is_internal(message):
                return message

    def _refuse_to_block(self, verb: str) -> None:
        if self._on_loop_thread():
            raise RuntimeError(f"{verb} would block the loop that has to answer: await aask")

    def external_clone(self) -> ThespianContext:
        """Create a context with its own mailbox for one thread (`ActorSystem.private`)."""
        return ThespianContext(self, self._new_external())

    def _handleDeadLetters(self, address: Address, enable: bool) -> None:
        """Set or clear the dead-letter handler. The last one set wins, and only it can clear."""
        if enable:
            self.dead_letter_handler = address
        elif self.dead_letter_handler == address:
            self.dead_letter_handler = None

    def dead_letter(self, to: Address, message: object, sender: Address, reason: str) -> None:
        super().dead_letter(to, message, sender, reason)
        handler = self.dead_letter_handler
        if handler is not None and handler is not to and not isinstance(message, DeadEnvelope):
            handler.endpoint.push(dead_envelope(to, message), sender)

    def post(self, to: ActorAddress, message: object, sender: Address) -> None:
        """Send for a Thespian actor. The receiver may run on another system's loop."""
        endpoint = self.resolve(to).endpoint
        if endpoint.base.loop is self.loop:
            endpoint.push(message, sender)
        else:
            endpoint.base.loop.call_soon_threadsafe(endpoint.push, message, sender)

    def updateCapability(self, name: str, value: object = None) -> None:
        """Set a capability, or remove it with None; actors that need it are not stopped."""
        if value is None:
            self.capabilities.pop(name, None)
        else:
            self.capabilities[name] = value

    def loadActorSource(self, name: object) -> None:
        """Refused."""
        refuse("sourced loading")

    def unloadActorSource(self, source_hash: object) -> None:
        """Refused."""
        refuse("sourced loading")

    def shutdown(self) -> None:
        """Stop all actors, blocking up to SHUTDOWN_S. On the loop's thread, return at once."""
        if self._thread is None or self.loop.is_closed():
            return
        if self._on_loop_thread():
            self.begin_shutdown()
            return
        ending = asyncio.run_coroutine_threadsafe(self.shutdown_async(SHUTDOWN_S), self.loop)
        try:
            ending.result(SHUTDOWN_S + 1)
        except TimeoutError:
            self.log.error("shutdown_late")
        if self._own_thread is not None:
            self._own_thread.stop(1.0)

    def begin_shutdown(self) -> None:
        """Start stopping all actors, youngest first, and return at once."""
        self.closing = True
        for cell in reversed(list(self.tops.values())):
            self.signal(partial(cell.stop, "shutdown"))

    async def shutdown_async(self, timeout_s: float = SHUTDOWN_S) -> bool:
        raise NotImplementedError
