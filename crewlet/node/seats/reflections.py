"""Lets a seat reflect on each finished turn, to learn from it.

Each finished turn is a message in the seat's reflect mailbox. It goes first to the features'
reflectors, and then to the `reflect` function that an embedding program gave to `Node`, if any.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import structlog
from msgspec import Struct

from actors.delivery import Ack, Nak, Outcome, Partition
from actors.ports import Clock, ConsumerSpec
from crewlet import topics
from crewlet.agents.handlers.reflect import ReflectFunction
from crewlet.broker.queue.decode import event_of, read_alone
from crewlet.company.sections.handler import TURN_TIMEOUT_S
from crewlet.events import Event
from crewlet.framework.feature import Reflector
from crewlet.logs import traceback_of
from crewlet.turns.contract.outcomes import raised
from crewlet.turns.pending import ErasureGate
from crewlet.turns.running_reflection import RunningReflection

DRAIN_S: Final = 60.0
"""How long a seat that leaves this node waits for a running `reflect` function."""

log = structlog.get_logger(__name__)


class _TurnIdOnly(Struct):
    turn_id: str = ""


def turn_id_in(event: Event) -> str:
    """The id of the turn in a `turn_completed` event; the event's own id for any other."""
    return event.value("turn", _TurnIdOnly, _TurnIdOnly()).turn_id or event.id


class Reflections:
    """Runs the reflections of a node's seats.

    `running` and `failures` are keyed by seat. A failure is that of the seat's last reflection on
    this node.
    """

    def __init__(
        self,
        function: Callable[[Event], object] | None,
        reflectors: Sequence[Reflector],
        clock: Clock,
        erasures: ErasureGate | None = None,
    ) -> None:
        self._erasures = erasures
        self._function = None if function is None else ReflectFunction(function)
        self._reflectors = reflectors
        self._clock = clock
        self.running: dict[str, RunningReflection] = {}
        self.failures: dict[str, str] = {}

    def reads(self, handle: str) -> bool:
        """Whether anything on this node reflects on the seat's turns."""
        return self._function is not None or any(one.reads(handle) for one in self._reflectors)

    def consumer(self, handle: str) -> ConsumerSpec:
        """Return the consumer of the seat's reflect mailbox, which takes one turn at a time."""
        has_function = self._function is not None
        return ConsumerSpec(
            topics.reflect_of(handle),
            read_alone,
            partial(self._run, handle),
            records_starts=has_function,
            drain_s=DRAIN_S if has_function else None,
        )

    def running_s(self, handle: str) -> float | None:
        """How long the seat's reflection has run; None if none runs."""
        if (running := self.running.get(handle)) is None:
            return None
        return round((self._clock.now() - running.started_at).total_seconds(), 3)

    async def stop(self) -> None:
        if self._function is not None:
            await self._function.stop()

    async def _run(self, handle: str, partition: Partition) -> Outcome:
        """Reflect on one finished turn, unless its conversation was erased."""
        event = event_of(partition.messages[0])
        if self._erasures is not None and self._erasures.has_erased(event):
            return Ack()
        running = RunningReflection(handle, turn_id_in(event), self._clock.now())
        self.running[handle] = running
        try:
            for reflector in self._reflectors:
                if reflector.reads(handle):
                    await reflector.reflect(handle, event)
            if self._function is None:
                return Ack()
            return await self._call(self._function, event, running)
        finally:
            if self.running.get(handle) is running:  # the seat may have left and come back
                del self.running[handle]

    async def _call(
        self, function: ReflectFunction, event: Event, running: RunningReflection
    ) -> Outcome:
        """Call the `reflect` function. If it fails, keep the reason and have the turn retried."""
        running.function = function.name
        about = {"seat": running.seat, "turn": running.turn_id, "function": function.name}

        def overdue() -> None:
            running.is_overdue = True
            log.error("reflect_overdue", **about, limit_s=TURN_TIMEOUT_S)

        error = await function.call(event, TURN_TIMEOUT_S, overdue)
        if error is None:
            self.failures.pop(running.seat, None)
            return Ack()
        # As text, because a renderer that gets the exception may print the function's variables.
        log.warning("reflect_failed", **about, exception=traceback_of(error))
        reason = self.failures[running.seat] = raised(error).reason
        return Nak(reason)
