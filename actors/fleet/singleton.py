"""Singletons: background tasks that run on one node of the fleet at a time.

A singleton (`worker:NAME`) is acquired, released and fenced like a seat. It runs a coroutine
instead of reading mailboxes.
"""

import logging
from collections.abc import Callable, Coroutine
from typing import Any, Final

import structlog
from msgspec import Struct

from actors.fleet.lease import SeatLease
from actors.messages import (
    CancelTurns,
    ConsumerStarted,
    DrainConsumer,
    Drained,
    SetUnconfirmed,
    StartConsumer,
)
from actors.retry import level_of
from actors.system import Actor, Address, EffectEnded, handles

RESTART_PAUSE_S: Final = 5.0
"""Pause before a singleton that returned or raised is started again."""

log = structlog.get_logger(__name__)


class SingletonSpec(Struct, frozen=True):
    """`run` works until it is cancelled. It must check its lease before each action that must not
    happen twice: `may_start` for work that can wait, `may_settle` for work that must finish."""

    name: str
    run: Callable[[SeatLease], Coroutine[Any, Any, None]]


class SingletonState(Struct):
    """The state that survives a restart of the actor."""

    spec: SingletonSpec
    lease: SeatLease | None = None
    drainer: Address | None = None  # the actor that has asked for a drain, and waits for its end


class _RestartDue(Struct, frozen=True):
    pass


class SingletonActor(Actor):
    """Runs a singleton. Its parent is the seat supervisor."""

    def __init__(self, desired: SingletonState) -> None:
        super().__init__()
        self._singleton = desired
        self._running = False

    def pre_start(self) -> None:
        if self._singleton.drainer is not None:
            self._report_drained()
        elif self._singleton.lease is not None:
            self.timer("again", RESTART_PAUSE_S, _RestartDue())

    @handles(StartConsumer)
    def on_start_consumer(self, request: StartConsumer, sender: Address) -> None:
        self._singleton.lease = request.lease
        self.tell(sender, ConsumerStarted(self._singleton.spec.name))
        self._begin()

    @handles(_RestartDue)
    def on_restart_due(self, _: _RestartDue, sender: Address) -> None:
        self._begin()

    def _begin(self) -> None:
        lease = self._singleton.lease
        if lease is not None and self._singleton.drainer is None and not self._running:
            self._running = True
            self.effect(self._singleton.spec.run(lease), tag="run")

    @handles(EffectEnded)
    def on_ended(self, ended: EffectEnded, sender: Address) -> None:
        self._running = False
        if self._singleton.drainer is not None:
            self._report_drained()
            return
        if ended.error is not None:
            level, error = level_of(ended.error, logging.ERROR), repr(ended.error)[:200]
            log.log(level, "singleton_failed", name=self._singleton.spec.name, error=error)
        self.timer("again", RESTART_PAUSE_S, _RestartDue())

    @handles(DrainConsumer, urgent=True)
    def on_drain(self, _: DrainConsumer, sender: Address) -> None:
        self._singleton.drainer = sender
        self.cancel_timer("again")
        if self._running:
            self.cancel("run")
        else:
            self._report_drained()

    @handles(CancelTurns, urgent=True)
    def on_cancel_turns(self, _: CancelTurns, sender: Address) -> None:
        """Ignored: the drain has already cancelled the task."""

    @handles(SetUnconfirmed, urgent=True)
    def on_unconfirmed(self, _: SetUnconfirmed, sender: Address) -> None:
        """Ignored: the task checks its lease itself."""

    def _report_drained(self) -> None:
        """Tell the actor that asked for the drain that the task has ended."""
        asker = self._singleton.drainer
        self._singleton.drainer = None
        if asker is not None:
            self.tell(asker, Drained(self._singleton.spec.name, ()))
