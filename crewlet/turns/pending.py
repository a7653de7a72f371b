"""`PendingTurn` holds the messages of one conversation on their way to a turn.

Each stage of the pipeline gets it, and may mark some messages as done or postponed. The rest become
the turn's input. In the end it gives each message its own outcome.
"""

from collections.abc import Awaitable, Callable, Collection
from contextlib import AsyncExitStack
from typing import Protocol

from msgspec import Struct

from actors.delivery import Defer, Outcome, PartialOutcome, Partition, ReceivedMessage
from crewlet.broker.queue.decode import event_of
from crewlet.company import Seat
from crewlet.events import Event
from crewlet.events.bodies.tasks import TaskRef, tasks_of
from crewlet.turns.contract.handler import Handler
from crewlet.turns.messages.coalesce import Trigger
from crewlet.turns.pacing.admission import Admission
from crewlet.turns.running import RunningTurn, TurnRegistry


class SeatHandler(Struct, frozen=True):
    """A seat in the current revision, its handler on this node (if any) and its turn timeout.

    `runs_model`: the handler is the model loop, which reserves each of its requests."""

    seat: Seat
    handler: Handler | None
    timeout_s: float
    runs_model: bool = False


class HoldControl(Protocol):
    """Sets and lifts named holds on local inboxes. TimeoutError if the seat does not reply."""

    async def hold(self, handle: str, name: str) -> bool:
        """Stop new deliveries until the hold is lifted. False if the seat is not on this node."""

    async def lift(self, handle: str, name: str) -> bool:
        """Lift the hold. False if the seat is not on this node."""


class StopRequest(Struct, frozen=True):
    """Who has cancelled a turn's tasks, and the reason in their result."""

    by: str
    reason: str
    voids_answer: bool = False
    """Whether the turn counts as stopped even if its handler finishes."""
    undoes: bool = False
    """Whether a further turn undoes the task's steps, if it has any with `undo=`."""


class TaskStart(Protocol):
    """The start of a turn's tasks that can expire. Methods raise StoreUnavailable and Fenced."""

    async def is_too_late(self) -> bool:
        """Whether one of them has expired."""

    async def record(self) -> None:
        """Store that they have begun, so that none expires any more. A repeat does nothing."""


class PendingTurn:
    """The messages of a partition that still need a turn, and those that are already done.

    - `trigger` is set once the remaining messages have been merged.
    - `adopted_turn` is the id of their earlier turn, if its program still has a run.
    - `slot` holds one of the node's slots for turns, until it is closed.
    - `admission` is set if the seat has a `rate` or is a `background` seat.
    - `running` is set once the turn has started, and `cancel` once its tasks are cancelled.
    - `resumed_ids` are the senders' ids of the tasks that the turn continues.
    - `start` is None unless a task can expire.
    - `replayed` is the stored event that the handler sees in place of the only message, if any.
    """

    def __init__(self, partition: Partition, at: SeatHandler) -> None:
        self.partition = partition
        self.seat = at.seat
        self.handler = at.handler
        self.timeout_s = at.timeout_s
        self.runs_model = at.runs_model
        self.messages = partition.messages
        self.trigger: Trigger | None = None
        self.adopted_turn = ""
        self.slot = AsyncExitStack()
        self.admission: Admission | None = partition.admission
        self.running: RunningTurn | None = None
        self.cancel: StopRequest | None = None
        self.resumed_ids: tuple[str, ...] = ()
        self.start: TaskStart | None = None
        self.replayed: ReceivedMessage | None = None
        self._done: list[str] = []
        self._postponed: list[str] = []

    @property
    def has_model(self) -> bool:
        """Whether the model loop or an agent program answers, and not a user's code."""
        return self.runs_model or bool(getattr(self.handler, "program", ""))

    @property
    def shown(self) -> tuple[ReceivedMessage, ...]:
        """The messages as the handler sees them."""
        return self.messages if self.replayed is None else (self.replayed,)

    @property
    def tasks(self) -> tuple[TaskRef, ...]:
        """The tasks whose durable steps a later turn shares with this one. A model has none."""
        events = () if self.has_model else map(event_of, self.messages)
        return tuple(dict.fromkeys(task for event in events for task in tasks_of(event)))

    def stop(self, cancel: StopRequest, turns: TurnRegistry) -> None:
        """Stop the turn as an operator does, also if it is about to start."""
        if self.cancel is None or cancel.voids_answer:
            self.cancel = cancel
        if self.running is not None and turns.is_running(self.running.turn_id):
            turns.stop_turn(self.running, cancel.by, cancel.reason)

    def finish(self, ids: Collection[str]) -> None:
        """Mark these messages as done: they are acked whatever happens to the rest."""
        self._done += [message.id for message in self.messages if message.id in ids]
        self.messages = tuple(message for message in self.messages if message.id not in ids)

    def is_done(self, id: str) -> bool:
        return id in self._done

    def postpone(self, ids: Collection[str]) -> None:
        """Leave these messages to a later turn. That does not count as a delivery attempt."""
        self._postponed += [message.id for message in self.messages if message.id in ids]
        self.messages = tuple(message for message in self.messages if message.id not in ids)

    def outcome(self, rest: Outcome) -> Outcome | PartialOutcome:
        """The outcome of the whole partition, given that of the remaining messages."""
        if self._postponed or (self._done and self.messages):
            return PartialOutcome(tuple(self._done), rest, tuple(self._postponed))
        return rest


class ErasureGate(Protocol):
    """Keeps turns from a conversation that is being erased. See `crewlet.node.erasure`."""

    turns: dict[PendingTurn, None]
    """The turns in the pipeline. An erasure stops those of its conversation, and waits for them."""

    def hold(self, work: PendingTurn) -> Outcome | None: ...

    def has_refused_log(self, work: PendingTurn) -> bool:
        """Whether the turn could not start its log with another one, which an erasure changes."""

    def has_erased(self, turn_completed: Event) -> bool: ...


class TaskGate(Protocol):
    """Keeps cancelled and expired tasks from their turns. See `crewlet.node.tasks.owner`."""

    async def drop_ended(self, work: PendingTurn) -> Defer | None: ...

    async def end_answers(self, work: PendingTurn, taken: Collection[ReceivedMessage]) -> None: ...

    async def serve(self, work: PendingTurn, run: Callable[[], Awaitable[Outcome]]) -> Outcome: ...


type Stage = Callable[[PendingTurn], Awaitable[Outcome | None]]
"""A stage of the pipeline. It may remove messages. It returns an outcome for the remaining ones,
or None to pass them on to the next stage."""
