"""Runs an `Actor`'s messages, each once, and commits a handler's actions when it returns.

What a handler asks for (a message, a timer, an effect) is first put in the dispatcher's outbox. If
the handler raises, none of it happens. An outbox entry is `(address, message)`, or `(None,
function)` for any other action.

A *cell* holds an actor's address and inbox, and outlasts the restarts that replace the actor's
instance. It handles a few messages in a row, and then yields the dispatcher to other cells.
That is one `turn`. It swaps `inbox` with the empty list `batch`, and reverses that, so that it can
pop the oldest message from the end while new ones are appended to `inbox`.
"""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, ClassVar, Final

from thespian.actors import ActorExitRequest

from actors.system.address import Address
from actors.system.cell import ActorState, Cell
from actors.system.dispatcher import MESSAGES_A_TURN, Dispatcher
from actors.system.effect import Effect
from actors.system.pending import PendingMessage, TerminationWatch, Timer
from actors.system.thespian_types import StatusRequest, ThespianActor, actor_status

Handler = Callable[[Any, Any, Address], None]
"""An entry of the dispatch table: an unbound method."""

TURN_ITERATIONS: Final = (None,) * MESSAGES_A_TURN
"""Iterated instead of a range, which would be created for every turn, often of one message."""

NONE_YET: Final[dict[Any, Any]] = {}
"""Shared empty dict that saves memory in idle cells. A cell replaces it before its first write."""


class ActorHooks(ThespianActor):
    """The part of `Actor` that its cell uses. Subclasses may override the methods."""

    handlers: ClassVar[dict[type, Handler]]
    urgent_types: ClassVar[frozenset[type]]
    _myRef: RunningCell

    def pre_start(self) -> None:
        """Called after each incarnation is constructed. An exception counts as a handler
        failure."""

    def post_stop(self) -> None:
        """Called when an incarnation ends, after its children and effects have ended.

        It may send messages but start nothing else. An exception is only logged.
        """

    def unhandled(self, message: object, sender: Address) -> None:
        """Called for a message type without a handler. By default the message is a dead letter."""
        cell = self._myRef
        cell.base.dead_letter(cell.address, message, sender, "unhandled")


class StagedAction:
    """An entry of the outbox that must clean up, in `undo`, if its handler raises."""

    __slots__ = ()

    def __call__(self) -> None:
        raise NotImplementedError

    def undo(self) -> None:
        raise NotImplementedError


class RunningCell(Cell):
    """Runs the messages of one `Actor`.

    `actor` is None between incarnations. `restarts` numbers the incarnations, so that timers and
    effect results of an earlier one are discarded.
    """

    __slots__ = (
        "actor",
        "cls",
        "effects",
        "restarts",
        "table",
        "timers",
        "urgent",
        "urgent_messages",
        "watches",
    )

    def __init__(
        self, base: Dispatcher, parent: Cell | None, cls: type[ActorHooks], name: str
    ) -> None:
        super().__init__(base, parent, name or cls.__name__, name)
        self.cls = cls
        self.table: dict[type, Handler] = cls.handlers
        self.urgent: frozenset[type] = cls.urgent_types
        self.urgent_messages: list[tuple[object, Address]] | None = None
        self.actor: ActorHooks | None = None
        self.timers: dict[str, Timer] = NONE_YET
        self.effects: dict[Effect, None] = NONE_YET
        self.watches: dict[Address, TerminationWatch] = NONE_YET
        self.restarts = 0

    # -- messages

    def push(self, message: object, sender: Address) -> None:
        if message.__class__ in self.urgent:
            self._push_urgent(message, sender)
            return
        inbox = self.inbox
        base = self.base
        if len(inbox) + len(self.batch) >= base.mailbox_bound:
            base.dead_letter(self.address, message, sender, "full")
            return
        inbox.append((message, sender))
        if not self.scheduled and self.open:
            self.scheduled = True
            base.ready.append(self)
            if not base.armed:
                base.arm()

    def _push_urgent(self, message: object, sender: Address) -> None:
        """Queue an exit request, a status request or an urgent message as system work."""
        if isinstance(message, ActorExitRequest):
            self.base.signal(partial(self.stop, "exit"))
        elif isinstance(message, StatusRequest):
            self.base.signal(partial(self._send_status, sender))
        else:
            self.base.signal(partial(self._run_urgent, message, sender))

    def _send_status(self, sender: Address) -> None:
        timers = [timer.handle.when() for timer in self.timers.values()]
        sender.endpoint.push(actor_status(self, timers), self.address)

    def _run_urgent(self, message: object, sender: Address) -> None:
        """Handle an urgent message now, or keep it until an incarnation is running."""
        if self.open:
            self.receive(message, sender)
        elif self.state is ActorState.STOPPING or self.state is ActorState.GONE:
            self.address.endpoint.push(message, sender)
        elif self.urgent_messages is None:
            self.urgent_messages = [(message, sender)]
        else:
            self.urgent_messages.append((message, sender))

    def run(self) -> None:
        super().run()
        if self.urgent_messages is not None:
            for message, sender in self.urgent_messages:
                self.base.signal(partial(self._run_urgent, message, sender))
            self.urgent_messages = None

    def turn(self) -> None:
        """Handle up to MESSAGES_A_TURN messages. This is the hot loop, so calls are inlined."""
        if not self.open or not (self.batch or self.inbox):
            self.scheduled = False
            return
        base = self.base
        outbox = base.outbox
        handler_for = self.table.get
        batch = self.batch
        actor = self.actor
        base.current = self
        for _ in TURN_ITERATIONS:
            if not batch:
                batch = self.inbox
                self.batch, self.inbox = batch, self.batch
                batch.reverse()
            message, sender = batch.pop()
            try:
                handler = handler_for(message.__class__)
                if handler is None:
                    self._dispatch_other(message, sender)
                else:
                    handler(actor, message, sender)
            except BaseException as error:
                self._handler_raised(error)
                self.scheduled = False
                break
            if outbox:
                me = self.address
                for to, action in outbox:
                    if to is None:
                        action()
                    else:
                        to.endpoint.push(action, me)
                outbox.clear()
            if not batch and not self.inbox:
                self.scheduled = False
                break
            if base.signals or base.time() >= base.until:
                base.ready.append(self)
                break
        else:
            base.ready.append(self)
        base.current = None

    def receive(self, message: object, sender: Address) -> None:
        """Run one message outside a turn, including commit and failure handling. Never raises."""
        self._run_as_handler(partial(self.dispatch, message, sender))

    def dispatch(self, message: object, sender: Address) -> None:
        handler = self.table.get(message.__class__)
        if handler is None:
            self._dispatch_other(message, sender)
        elif self.actor is not None:
            handler(self.actor, message, sender)

    def _dispatch_other(self, message: object, sender: Address) -> None:
        """Deliver a wrapped message unless it is stale, or else call `unhandled`."""
        if isinstance(message, PendingMessage):
            if message.live and message.incarnation == self.restarts:
                self.dispatch(message.unwrap(), sender)
        elif self.actor is not None:
            self.actor.unhandled(message, sender)

    def _run_as_handler(self, work: Callable[[], None]) -> bool:
        """Run `work` as a handler: commit its actions, or drop them, fail and return False.

        Called inside this actor's own handler, `work` becomes part of that handler.
        """
        base = self.base
        if base.current is self:
            work()
            return True
        previous = base.current
        base.current = self
        outer_actions = base.outbox.copy()  # those of another cell's handler that is running
        base.outbox.clear()
        try:
            work()
        except BaseException as error:
            self._handler_raised(error)
            return False
        else:
            self.commit()
            return True
        finally:
            base.current = previous
            base.outbox.extend(outer_actions)

    def commit(self) -> None:
        """Carry out the handler's actions in order."""
        for to, action in self.base.outbox:
            if to is None:
                action()
            else:
                to.endpoint.push(action, self.address)
        self.base.outbox.clear()

    def _handler_raised(self, error: BaseException) -> None:
        """Undo the handler's actions and report the failure. KeyboardInterrupt is re-raised."""
        outbox = self.base.outbox
        actions = [
            action for to, action in outbox if to is None and isinstance(action, StagedAction)
        ]
        outbox.clear()
        for action in actions:
            action.undo()
        reason = describe(error)
        self.base.report_failure(self, error)
        self.fail(reason)
        if isinstance(error, KeyboardInterrupt):
            self.scheduled = False
            raise error

    def fail(self, reason: str) -> None:
        """Called when a handler, constructor or hook raised. None of its actions took place."""
        raise NotImplementedError

    # -- actions, called from the outbox

    def begin_effect(self, coroutine: Coroutine[Any, Any, object], tag: object) -> None:
        if self.effects is NONE_YET:
            self.effects = {}
        effect = Effect(self, coroutine, tag)
        self.effects[effect] = None
        effect.begin()

    def cancel_effects(self, tag: object) -> None:
        for effect in list(self.effects):
            if effect.tag == tag:
                effect.cancel()

    def effect_ended(self, effect: Effect) -> None:
        """Continue a teardown, or queue the result for its incarnation, or discard it."""
        self.effects.pop(effect, None)
        if self.state is ActorState.STOPPING or self.state is ActorState.RESTARTING:
            self.settle()
        elif self.state is not ActorState.GONE and effect.incarnation == self.restarts:
            self.enqueue(effect, self.address)

    def set_timer(self, name: str, after_s: float, message: object) -> None:
        if self.timers is NONE_YET:
            self.timers = {}
        self.cancel_timer(name)
        self.timers[name] = Timer(self, name, after_s, message)

    def cancel_timer(self, name: str) -> None:
        timer = self.timers.pop(name, None)
        if timer is not None:
            timer.withdraw()

    def begin_watch(self, address: Address) -> None:
        if self.watches is NONE_YET:
            self.watches = {}
        if address not in self.watches:
            self.watches[address] = watch = TerminationWatch(self, address)
            address.endpoint.watched_by(watch)

    # -- inspection

    @property
    def kind(self) -> str:
        return self.cls.__name__

    def counts(self) -> tuple[int, int, int]:
        return self.restarts, len(self.effects), len(self.timers)


def describe(error: BaseException) -> str:
    """Format a failure's reason. A `__str__` that raises must not break the dispatcher."""
    try:
        return f"{type(error).__name__}: {error}"
    except Exception:
        return type(error).__name__
