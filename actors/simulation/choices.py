"""Records which messages a consumer has fetched and which it has run first.

A consumer may fetch more messages than one turn takes, and then chooses among them. The checker
`Choices` reads these records from the history to verify each choice.
"""

from collections.abc import Mapping, Sequence
from functools import partial

from actors.delivery import FreeRequeue
from actors.machines.consumer import Consumer
from actors.machines.retry_policy import exceeds_max_deliveries
from actors.machines.signals import Effect, Input, Pull, Pulled, Run, Settle, State
from actors.simulation.history import CHAT, FREE, NEW_CONSUMER
from actors.simulation.host import Host


class ChoiceRecorder:
    """The `ConsumerSpec.observe` of one inbox."""

    def __init__(self, host: Host, seat: str) -> None:
        self._note = partial(host.noter(), seat=seat)
        self._head_starts: Mapping[str, float] = {}
        self._skipped: frozenset[str] = frozenset()
        self._machine: Consumer | None = None
        self._batch = 0  # the number of the batch that is being collected
        self._room = 0  # how many more messages fit into it

    def __call__(self, machine: Consumer, signal: Input, effects: Sequence[Effect]) -> None:
        """Record one step of the machine. `rested` means that it has started all that it will."""
        if machine is not self._machine:
            self._machine = machine
            self._note("note", code=NEW_CONSUMER)
        if isinstance(signal, Pulled):
            self._pulled(signal)
        for effect in effects:
            if isinstance(effect, Run):
                for number, one in enumerate(effect.partition.messages):
                    self._note("chosen", key=one.key, seq=one.delivery.position, pos=number)
            elif isinstance(effect, Pull) and effect.skipped != self._skipped:
                self._skipped = effect.skipped
                self._note("skipping", key=" ".join(sorted(effect.skipped)))
            elif isinstance(effect, Settle):
                for delivery, verdict in effect.verdicts:
                    is_free = isinstance(verdict, FreeRequeue)
                    code = FREE if is_free else type(verdict).__name__.lower()
                    self._note("returned", seq=delivery.position, code=code)
        if machine.state is State.COLLECTING:
            return
        self._room = 0
        waits = any(isinstance(effect, Pull) and effect.wait_s for effect in effects)
        if not machine.is_stopped and (waits or machine.state is State.RUNNING):
            self._note("rested")

    def _pulled(self, pulled: Pulled) -> None:
        """Record the head starts and the messages that a pull has brought, each with its batch."""
        if pulled.head_starts is not None:
            for key in {**self._head_starts, **pulled.head_starts}:
                self._note("ranked", key=key, sent=pulled.head_starts.get(key, 0.0))
            self._head_starts = pulled.head_starts
        for one in pulled.messages:
            if exceeds_max_deliveries(one.delivery):
                continue
            if not self._room:
                self._batch += 1
                self._room = pulled.options.cap
            self._room -= 1
            self._note("queued", key=one.key, seq=one.delivery.position, pos=self._batch,
                       sent=one.timestamp or 0.0, code=CHAT if one.is_chat else "")  # fmt: skip
