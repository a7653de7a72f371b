"""The Actor base class: dispatch by message type, with actions committed on return."""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, ClassVar, Final, cast

from thespian.actors import ActorExitRequest

from actors.ports import Clock
from actors.system.actor_cell import ActorCell
from actors.system.address import Address
from actors.system.base import AsyncioSystemBase
from actors.system.cell import ActorState
from actors.system.running_cell import ActorHooks, Handler
from actors.system.staged_actions import StartChild, StartEffect
from actors.system.supervision import RESTART, Supervision
from actors.system.thespian_types import StatusRequest

ENDING: Final = (ActorState.STOPPING, ActorState.RESTARTING)

SYSTEM_TYPES: frozenset[type] = frozenset({ActorExitRequest, StatusRequest})
"""Messages that the actor system handles itself, before the actor's other messages."""


class OutsideHandler(RuntimeError):
    """An action was requested outside the actor's own handler, for example from an effect."""


def handles[F: Callable[..., None]](*types: type, urgent: bool = False) -> Callable[[F], F]:
    """Mark a method `(self, message, sender) -> None` as the handler of these message types.

    Only the exact type matches, not a subclass. `urgent` types are handled before the actor's other
    messages and are exempt from the mailbox bound. Use them for holds and status requests.
    """

    def mark(method: F) -> F:
        method.__dict__["_handles"] = (types, urgent)
        return method

    return mark


class Actor(ActorHooks):
    """A Thespian actor that runs each message once.

    Subclasses mark handlers with `@handles(Type)`. Actions (`tell`, `spawn`, `effect` ...)
    requested in a handler, the constructor or a hook are carried out in order when it returns. If
    it raises, none of them happens: the supervision given to `spawn` handles the failure, and the
    message is not run again.
    """

    handlers: ClassVar[dict[type, Handler]] = {}
    urgent_types: ClassVar[frozenset[type]] = SYSTEM_TYPES
    _handled: ClassVar[dict[type, tuple[str, bool]]] = {}  # the method's name, and `urgent`
    _myRef: ActorCell

    def __init__(self) -> None:
        """Do nothing. A subclass constructor may already use the context and request actions."""

    def __init_subclass__(cls, **kwargs: Any) -> None:
        """Build the dispatch table. Method names are resolved on the subclass, so an overriding
        handler needs no second `@handles`."""
        super().__init_subclass__(**kwargs)
        handled = dict(cls._handled)
        for name, member in vars(cls).items():
            for type_ in getattr(member, "_handles", ((), False))[0]:
                handled[type_] = (name, member._handles[1])
        cls._handled = handled
        cls.handlers = {type_: getattr(cls, name) for type_, (name, _) in handled.items()}
        cls.urgent_types = SYSTEM_TYPES | {t for t, (_, urgent) in handled.items() if urgent}

    # -- the context

    @property
    def me(self) -> Address:
        """This actor's address, which is the same across restarts."""
        return self._myRef.address

    @property
    def parent(self) -> Address | None:
        """The parent's address, or None for a top-level actor."""
        parent = self._myRef.parent
        return None if parent is None else parent.address

    @property
    def name(self) -> str:
        """The name given with `spawn`, or ''."""
        return self._myRef.name

    @property
    def clock(self) -> Clock:
        """The system's clock."""
        return self.system.clock

    @property
    def system(self) -> AsyncioSystemBase:
        """The actor system that runs this actor."""
        return cast(AsyncioSystemBase, self._myRef.base)

    # -- actions

    def tell(self, to: Address, message: object) -> None:
        """Send a message. If the receiver has stopped, the message becomes a dead letter."""
        cell = self._myRef
        base = cell.base
        if base.current is not cell:
            raise OutsideHandler("tell: only inside the actor's own handler")
        if to.__class__ is not Address:
            to = self.system.resolve(to)
        base.outbox.append((to, message))

    def spawn(
        self,
        cls: type[Actor],
        *args: object,
        name: str = "",
        supervision: Supervision = RESTART,
    ) -> Address:
        """Create a child and return its address, which can be used at once.

        The child is constructed with `args` after this handler returns, and again at every restart.
        """
        cell = self._running_cell("spawn")
        child = ActorCell(cell.base, cell, cls, args, name, supervision)
        cell.base.outbox.append((None, StartChild(child)))
        return child.address

    def stop(self, address: Address | None = None) -> None:
        """Stop this actor or one of its children. Raise ValueError for any other address.

        Children stop before their parent. Waiting messages become dead letters.
        """
        cell = self._current_cell("stop")
        if address is None or address is cell.address:
            target = cell.stop
        else:
            endpoint = address.endpoint
            # The endpoint of a stopped actor has neither `parent` nor `stop`.
            if getattr(endpoint, "parent", cell) is not cell:
                raise ValueError(f"{address} is no child of {cell.address}")
            target = getattr(endpoint, "stop", _already_stopped)
        self._stage(partial(cell.base.signal, partial(target, "stop")))

    def watch(self, address: Address) -> None:
        """Receive `Terminated(address, reason)` when that actor stops, or now if it has."""
        cell = self._running_cell("watch")
        self._stage(partial(cell.begin_watch, address))

    def effect(self, coroutine: Coroutine[Any, Any, Any], tag: object) -> None:
        """Run a coroutine concurrently with the actor's handlers.

        This incarnation receives its result as `EffectEnded(tag, ...)`. If the incarnation ends
        first, the coroutine is cancelled.
        """
        cell = self._myRef
        base = cell.base
        if base.current is not cell or cell.state in ENDING:
            coroutine.close()
            self._running_cell("effect")  # raises the error that fits the case
        base.outbox.append((None, StartEffect(cell, coroutine, tag)))

    def cancel(self, tag: object) -> None:
        """Cancel the running effects of that tag; their `EffectEnded` still arrives."""
        self._stage(partial(self._current_cell("cancel").cancel_effects, tag))

    def timer(self, name: str, after_s: float, message: object) -> None:
        """Send `message` to this actor in `after_s` seconds. This replaces a timer of the same
        name, even one that has fired and is waiting in the mailbox."""
        cell = self._running_cell("timer")
        self._stage(partial(cell.set_timer, name, float(after_s), message))

    def cancel_timer(self, name: str) -> None:
        """Cancel a timer, even one that has fired and is waiting in the mailbox."""
        self._stage(partial(self._current_cell("cancel_timer").cancel_timer, name))

    # -- Thespian's interface

    def receiveMessage(self, message: object, sender: Address) -> None:
        """Thespian's entry point: runs one message. Never raises."""
        self._myRef.receive(message, sender)

    def __str__(self) -> str:
        return f"{type(self).__name__} {self._myRef.address}"

    def _current_cell(self, action: str) -> ActorCell:
        cell = self._myRef
        if cell.base.current is not cell:
            raise OutsideHandler(f"{action}: only inside the actor's own handler")
        return cell

    def _running_cell(self, action: str) -> ActorCell:
        cell = self._current_cell(action)
        if cell.state in ENDING:
            raise RuntimeError(f"{action}: not allowed while the incarnation is ending")
        return cell

    def _stage(self, action: Callable[[], None]) -> None:
        """Run `action` when the handler returns. In the outbox, None stands for "no receiver"."""
        self._myRef.base.outbox.append((None, action))


def _already_stopped(reason: str) -> None:
    """Do nothing: the actor to stop has already stopped."""
