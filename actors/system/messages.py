"""Messages that the system sends to actors, and its reports about them."""

from msgspec import Struct

from actors.system.address import Address


class EffectEnded(Struct, frozen=True):
    """The coroutine started with `effect(coroutine, tag)` has ended.

    `error` is its exception, a `CancelledError` if it was cancelled, or None if it returned
    `value`. Only the incarnation that started the effect receives this message.
    """

    tag: object
    value: object = None
    error: BaseException | None = None


class Terminated(Struct, frozen=True):
    """A watched actor has stopped permanently. Its earlier messages arrive before this one."""

    address: Address
    reason: str


class ChildFailed(Struct, frozen=True):
    """A child's handler raised. `action` is restart, resume, stop or escalate.

    Sent only to a parent that has a handler for it. If an escalation ends the parent's incarnation,
    the next incarnation does not receive it.
    """

    child: Address
    name: str
    reason: str
    action: str


class DeadLetter(Struct, frozen=True):
    """A message that was not handled. `reason`: gone, full, stopped, unhandled or no_actor."""

    address: Address
    message: object
    sender: Address
    reason: str


class Snapshot(Struct, frozen=True):
    """One actor as the admin shell shows it. `depth` is the number of waiting messages."""

    name: str
    address: str
    kind: str
    state: str
    depth: int
    restarts: int
    effects: int
    timers: int
    children: tuple[Snapshot, ...] = ()
