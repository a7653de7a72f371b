"""Builds a consumer in each of its states."""

from collections.abc import Callable

from consumer_caller import SLOW, Caller, received

from actors.delivery import MAX_DELIVERIES, Nak
from actors.machines import signals
from actors.machines.consumer import State


def attached() -> Caller:
    caller = Caller()
    caller.attach(SLOW)
    return caller


def resting() -> Caller:
    caller = attached()
    caller.step(signals.Hold("earlier"))
    caller.quiet()
    return caller


def collecting() -> Caller:
    caller = attached()
    caller.pulled(received(2, "b", at=2))
    caller.pulled(received(3, "a", at=3))
    return caller


def backing_off() -> Caller:
    caller = attached()
    caller.pull_failed()
    return caller


def running() -> Caller:
    caller = Caller()
    caller.probed(received(1, "a", at=1), received(2, "b", at=2), received(3, "c", at=3))
    return caller


def settling() -> Caller:
    """A consumer whose dead letter is not stored yet, with two partitions waiting."""
    caller = Caller()
    caller.probed(
        received(2, "b", at=2), received(1, "a", at=1, count=MAX_DELIVERIES), received(3, "c", at=3)
    )
    caller.ended(Nak("boom"))
    return caller


STATES: dict[State, Callable[[], Caller]] = {
    State.DETACHED: Caller,
    State.RESTING: resting,
    State.PULLING: attached,
    State.COLLECTING: collecting,
    State.BACKING_OFF: backing_off,
    State.RUNNING: running,
    State.SETTLING: settling,
}
