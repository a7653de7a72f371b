"""Runs an unmodified Thespian actor, with Thespian's semantics.

This holds the actor's queue of messages, its children and its state. Messages are sent immediately.
If a handler raises, its message is retried once and then returned to the sender as a PoisonMessage.
An exit request waits in line like any other message.
"""

import asyncio
import inspect
import traceback
from annotationlib import Format
from datetime import timedelta
from functools import lru_cache
from typing import Any, Final, Protocol, cast

from thespian.actors import (
    ActorAddress,
    ActorExitRequest,
    ActorSystemMessage,
    ChildActorExited,
    PoisonMessage,
    ThespianWatch,
)

from actors.system.address import Address
from actors.system.cell import ActorState, Cell
from actors.system.dispatcher import MESSAGES_A_TURN, Dispatcher
from actors.system.refusal import refuse
from actors.system.thespian_types import (
    StatusRequest,
    ThespianActor,
    actor_status,
    child_exited,
    exit_request,
    hand_over,
    poison,
    readable,
    seconds,
    wakeup,
)

MAX_DELIVERY_TRIES: Final = 2
"""How often a message is passed to a Thespian actor before it counts as poison."""


class ThespianHost(Protocol):
    """What a Thespian actor needs of its system, beyond the dispatcher."""

    capabilities: dict[str, Any]

    def create(self, parent: ThespianCell, *specification: Any) -> Address: ...
    def adopt_top(self, cell: Cell) -> None: ...
    def post(self, to: ActorAddress, message: object, sender: Address) -> None: ...
    def _handleDeadLetters(self, address: Address, enable: bool) -> None: ...
    def updateCapability(self, name: str, value: object = None) -> None: ...
    def begin_shutdown(self) -> None: ...


class ThespianCell(Cell):
    """The object that a Thespian actor sees as `_myRef`."""

    __slots__ = ("actor", "cls", "globalName", "host", "orphaning", "wakeups", "watched")

    def __init__(self, base: Dispatcher, parent: Cell | None, cls: type[ThespianActor]) -> None:
        super().__init__(base, parent, cls.__name__, "")
        self.host = cast(ThespianHost, base)
        self.cls = cls
        self.actor: ThespianActor | None = None
        self.globalName: str | None = None
        self.wakeups: dict[asyncio.TimerHandle, None] = {}
        self.watched: tuple[int, ...] = ()  # file descriptors
        self.orphaning = False  # after a non-recursive exit request, the children outlive the actor

    def construct(self, requirements: dict[str, Any] | None) -> None:
        """Create the instance. Raises what its constructor raises."""
        offered = {"capabilities": self.host.capabilities, "requirements": requirements}
        kind: type = self.cls
        wanted = _accepted(kind)
        actor = self.cls(**{name: offered[name] for name in wanted})
        actor.__dict__["_myRef"] = self
        self.actor = actor
        self.run()

    # -- messages

    def push(self, message: object, sender: Address) -> None:
        if self.depth >= self.base.mailbox_bound and not isinstance(message, ActorSystemMessage):
            self.base.dead_letter(self.address, message, sender, "full")
        else:
            self.enqueue(message, sender)

    def turn(self) -> None:
        """Handle waiting messages for one time slice. This is not an agent's turn.

        If the slice ends before the queue is found empty, the cell lines up for another.
        """
        base = self.base
        base.current = self
        for _ in range(MESSAGES_A_TURN):
            envelope = self.next_envelope() if self.open else None
            if envelope is None:
                self.scheduled = False
                break
            self._handle(*envelope)
            if base.signals or base.time() >= base.until:
                base.ready.append(self)
                break
        else:
            base.ready.append(self)
        base.current = None

    def _handle(self, message: object, sender: Address) -> None:
        if isinstance(message, StatusRequest):
            due = [handle.when() for handle in self.wakeups]
            self.host.post(sender, actor_status(self, due), self.address)
            return
        self._deliver(message, sender)
        if isinstance(message, ActorExitRequest):
            self.orphaning = not message.isRecursive
            self._end("exit")

    def _deliver(self, message: object, sender: Address) -> None:
        """Pass a message to the actor at most twice, then return it to its sender."""
        for _ in range(MAX_DELIVERY_TRIES):
            actor = self.actor
            if actor is None:
                return
            try:
                self._watch(hand_over(actor, message, sender))
            except (SystemExit, KeyboardInterrupt) as error:
                self._end(type(error).__name__)
                if isinstance(error, KeyboardInterrupt):
                    raise
                return
            except BaseException as error:
                details = traceback.format_exc()
                self.base.report_failure(self, error)
            else:
                return
        # Both tries failed. Returning a PoisonMessage could bounce it between two actors for ever.
        is_notice = isinstance(message, PoisonMessage | ChildActorExited)
        if not is_notice and sender is not self.base.system_address:
            self.host.post(sender, poison(message, details), self.address)

    # -- stopping

    def stop(self, reason: str) -> None:
        """Stop on behalf of the parent or the system: deliver an exit request immediately."""
        if self.state is ActorState.STOPPING or self.state is ActorState.GONE:
            return
        self._deliver(exit_request(), self.base.system_address)
        self._end(reason)

    def _end(self, reason: str) -> None:
        if self.orphaning:
            for child in list((self.children or {}).values()):
                child.parent = None
                self.host.adopt_top(child)
            self.children = None
        super().stop(reason)

    def withdraw(self) -> None:
        for handle in self.wakeups:
            handle.cancel()
        self.wakeups = {}
        self._unwatch()

    def close(self) -> None:
        self.actor = None

    def child_gone(self, child: Cell) -> None:
        super().child_gone(child)
        if self.open:
            self.enqueue(child_exited(child.address), self.base.system_address)

    # -- file descriptors

    def _watch(self, result: object) -> None:
        """Replace the watched file descriptors with those that the handler returned."""
        if self.watched:
            self._unwatch()
        if isinstance(result, ThespianWatch) and self.open:
            self.watched = tuple(result.filenos)
            for fileno in self.watched:
                self.base.loop.add_reader(fileno, self._ready_to_read, fileno)

    def _ready_to_read(self, fileno: int) -> None:
        self._unwatch()
        self.enqueue(readable([fileno]), self.address)

    def _unwatch(self) -> None:
        for fileno in self.watched:
            self.base.loop.remove_reader(fileno)
        self.watched = ()

    # -- the methods that Thespian calls on `_myRef`

    def createActor(
        self,
        cls: type[ThespianActor] | str,
        requirements: dict[str, Any] | None,
        global_name: str | None,
        source_hash: str | None,
    ) -> Address:
        return self.host.create(self, cls, requirements, global_name, source_hash)

    def actor_send(self, to: ActorAddress, message: object) -> None:
        self.host.post(to, message, self.address)

    def wakeupAfter(self, period: timedelta | float, payload: object) -> None:
        def wake() -> None:
            self.wakeups.pop(handle, None)
            self.enqueue(wakeup(period, payload), self.address)

        handle = self.base.loop.call_later(max(0.0, seconds(period)), wake)
        self.wakeups[handle] = None

    def handleDeadLetters(self, address: Address, enable: bool) -> None:
        self.host._handleDeadLetters(address, enable)

    def updateCapability(self, name: str, value: object) -> None:
        self.host.updateCapability(name, value)

    def actorSystemShutdown(self) -> None:
        self.host.begin_shutdown()

    def registerSourceAuthority(self, address: Address) -> None:
        refuse("sourced loading")

    def notifyOnSourceAvailability(self, address: Address, enable: bool) -> None:
        refuse("sourced loading")

    def loadActorSource(self, name: object) -> None:
        refuse("sourced loading")

    def unloadActorSource(self, source_hash: object) -> None:
        refuse("sourced loading")

    def notifyOnSystemRegistrationChanges(self, address: Address, enable: bool) -> None:
        refuse("conventions")

    def preRegisterRemoteSystem(self, address: object, capabilities: object) -> None:
        refuse("remote systems")

    def deRegisterRemoteSystem(self, address: object) -> None:
        refuse("remote systems")

    # -- inspection

    @property
    def kind(self) -> str:
        return self.cls.__name__

    def counts(self) -> tuple[int, int, int]:
        """Return the numbers of restarts, effects and timers. Only timers exist here."""
        return 0, 0, len(self.wakeups)


@lru_cache(maxsize=1024)
def _accepted(cls: type) -> tuple[str, ...]:
    """Return the names of Thespian's optional constructor arguments that a class accepts."""
    # An annotation may name what is imported only for a type checker.
    parameters = inspect.signature(cls, annotation_format=Format.STRING).parameters
    return tuple(name for name in ("capabilities", "requirements") if name in parameters)
