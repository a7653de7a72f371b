"""Typed wrappers around Thespian's untyped messages, errors and helpers."""

# mypy: disable-error-code="no-untyped-call"

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from thespian.actors import Actor as ThespianActor
from thespian.actors import (
    ActorExitRequest,
    ActorSystemMessage,
    ChildActorExited,
    DeadEnvelope,
    InvalidActorSpecification,
    NoCompatibleSystemForActor,
    PoisonMessage,
    WakeupMessage,
    WatchMessage,
)
from thespian.system import isInternalActorSystemMessage
from thespian.system.messages.status import Thespian_ActorStatus, Thespian_StatusReq
from thespian.system.timing import ExpirationTimer
from thespian.system.utilis import actualActorClass, checkActorCapabilities

from actors.system.address import Address

if TYPE_CHECKING:
    from actors.system.cell import Cell

__all__ = ["ActorStatus", "StatusRequest", "ThespianActor"]

StatusRequest = Thespian_StatusReq

ActorStatus = Thespian_ActorStatus


def exit_request() -> ActorSystemMessage:
    return ActorExitRequest()


def child_exited(child: Address) -> ActorSystemMessage:
    return ChildActorExited(child)


def dead_envelope(to: Address, message: object) -> ActorSystemMessage:
    return DeadEnvelope(to, message)


def poison(message: object, details: str) -> ActorSystemMessage:
    return PoisonMessage(message, details)


def wakeup(period: timedelta | float, payload: object) -> ActorSystemMessage:
    return WakeupMessage(period, payload)


def readable(filenos: list[int]) -> ActorSystemMessage:
    return WatchMessage(filenos)


def expires_in(seconds: float) -> ExpirationTimer:
    return ExpirationTimer(seconds)


def seconds(period: timedelta | float) -> float:
    """Convert a Thespian period, a timedelta or a number, to seconds."""
    return period.total_seconds() if isinstance(period, timedelta) else float(period)


def is_internal(message: object) -> bool:
    """Whether Thespian hides this message from programs outside."""
    return bool(isInternalActorSystemMessage(message))


def hand_over(actor: ThespianActor, message: object, sender: Address) -> object:
    """Run one message on an unmodified actor. Raises what the actor raises."""
    return actor.receiveMessage(message, sender)


def class_of(spec: type[ThespianActor] | str) -> object:
    """The class that a specification names. Raises InvalidActorSpecification."""
    return actualActorClass(spec)


def fits(
    cls: type[ThespianActor],
    capabilities: Mapping[str, Any],
    requirements: Mapping[str, Any] | None,
) -> bool:
    """True if the class accepts a system with these capabilities."""
    return bool(checkActorCapabilities(cls, capabilities, requirements))


def no_system_for(cls: type[ThespianActor]) -> NoCompatibleSystemForActor:
    return NoCompatibleSystemForActor(cls, "No compatible ActorSystem")


def no_class(spec: object) -> InvalidActorSpecification:
    return InvalidActorSpecification(spec, "no actor class")


def actor_status(cell: Cell, due: Sequence[float]) -> ActorStatus:
    """Build Thespian's status of `cell`. `due` holds the loop times of its wake-ups. Waiting
    messages are shown by type only."""
    base = cell.base
    parent = cell.parent.address if cell.parent is not None else base.system_address
    status: ActorStatus = ActorStatus(cell.address, cell.kind, base.system_address, parent)
    for child in cell.children or ():
        status.addChild(child)
    for message, sender in [*reversed(cell.batch), *cell.inbox]:
        status.addReceivedMessage(sender, cell.address, type(message).__name__)
    now = base.loop.time()
    status.addWakeups([(cell.address, expires_in(max(0.0, at - now))) for at in due])
    return status
