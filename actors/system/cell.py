"""The cell: the state that the system keeps for one actor across restarts.

A restart replaces the actor's instance, and keeps its address and its mailbox.
"""

import enum
from collections.abc import Callable

from actors.system.address import Address, Watcher
from actors.system.dispatcher import Dispatcher
from actors.system.endpoint import StoppedActor
from actors.system.messages import Snapshot


class ActorState(enum.Enum):
    """An actor's lifecycle state. Messages are handled only in RUNNING."""

    STARTING = "starting"
    RUNNING = "running"
    FAILED = "failed"
    RESTARTING = "restarting"
    WAITING = "waiting"
    STOPPING = "stopping"
    GONE = "gone"


class Cell:
    """An actor's mailbox, position in the tree and stop sequence. Subclasses run the messages.

    The mailbox is two lists: `inbox` is appended to, and `batch` is an earlier inbox, reversed and
    popped from its end. A deque would cost 600 bytes per idle actor.
    """

    __slots__ = (
        "address",
        "base",
        "batch",
        "children",
        "inbox",
        "name",
        "on_gone",
        "open",
        "parent",
        "reason",
        "scheduled",
        "state",
        "watchers",
    )

    def __init__(self, base: Dispatcher, parent: Cell | None, label: str, name: str) -> None:
        self.base = base
        self.parent = parent
        self.name = name
        self.address: Address = base.new_address(label)
        self.address.endpoint = self
        self.inbox: list[tuple[object, Address]] = []
        self.batch: list[tuple[object, Address]] = []
        self.children: dict[Address, Cell] | None = None
        self.watchers: dict[Watcher, None] | None = None
        self.on_gone: list[Callable[[], None]] | None = None
        self.scheduled = False  # it is in the dispatcher's ready queue, or is running
        self.open = False  # messages may be handled
        self.state = ActorState.STARTING
        self.reason = ""

    # -- messages

    def push(self, message: object, sender: Address) -> None:
        """Queue a message. If the mailbox is full, the message becomes a dead letter."""
        raise NotImplementedError

    def enqueue(self, message: object, sender: Address) -> None:
        """Queue a message that must not be lost, ignoring the mailbox bound."""
        self.inbox.append((message, sender))
        if not self.scheduled and self.open:
            self.schedule()

    def schedule(self) -> None:
        self.scheduled = True
        base = self.base
        base.ready.append(self)
        if not base.armed:
            base.arm()

    def turn(self) -> None:
        """Handle some messages; called by the dispatcher while `scheduled`."""
        raise NotImplementedError

    @property
    def depth(self) -> int:
        """The number of waiting messages."""
        return len(self.inbox) + len(self.batch)

    def next_envelope(self) -> tuple[object, Address] | None:
        """Remove and return the oldest message with its sender."""
        if not self.batch:
            if not self.inbox:
                return None
            self.batch, self.inbox = self.inbox, self.batch
            self.batch.reverse()
        return self.batch.pop()

    def run(self) -> None:
        """Start or resume handling messages."""
        self.state = ActorState.RUNNING
        self.open = True
        if not self.scheduled and (self.inbox or self.batch):
            self.schedule()

    # -- the tree

    def adopt(self, child: Cell) -> None:
        if self.children is None:
            self.children = {}
        self.children[child.address] = child

    def disown(self, child: Cell) -> None:
        """Remove a stopped child, and continue a teardown that was waiting for it."""
        if self.children is not None:
            self.children.pop(child.address, None)
        self.settle()

    def watched_by(self, watch: Watcher) -> None:
        if self.watchers is None:
            self.watchers = {}
        self.watchers[watch] = None

    def unwatched_by(self, watch: Watcher) -> None:
        if self.watchers is not None:
            self.watchers.pop(watch, None)

    # -- stopping

    def stop(self, reason: str) -> None:
        """Stop this actor, its children first. Idempotent; runs as system work, not in a turn."""
        if self.state is ActorState.STOPPING or self.state is ActorState.GONE:
            return
        is_tearing_down = self.state is ActorState.RESTARTING
        self.state = ActorState.STOPPING
        self.open = False
        self.reason = reason
        if not is_tearing_down:
            self.tear_down()

    def tear_down(self) -> None:
        """Start tearing down this incarnation. `settle` finishes once children and effects end."""
        self.withdraw()
        if self.children:
            for child in list(self.children.values()):
                child.stop("parent")
        self.settle()

    def withdraw(self) -> None:
        """Withdraw timers and watches of this incarnation."""

    def effects_stopped(self) -> bool:
        """True if this incarnation has no running effect."""
        return True

    def settle(self) -> None:
        """Continue a teardown. Called again whenever a child or an effect ends."""
        if self.state is not ActorState.STOPPING and self.state is not ActorState.RESTARTING:
            return
        if self.children or not self.effects_stopped():
            return
        self.close()
        if self.state is ActorState.STOPPING:
            self.finish_stop()

    def close(self) -> None:
        """Drop the actor instance."""

    def finish_stop(self) -> None:
        """Finish the stop: turn messages into dead letters, and notify watchers and the parent."""
        self.state = ActorState.GONE
        base = self.base
        address = self.address
        stopped = StoppedActor(base, address, self.reason)
        address.endpoint = stopped
        while (envelope := self.next_envelope()) is not None:
            self.drop_message(*envelope)
        for watch in self.watchers or ():
            watch.gone(self.reason)
        self.watchers = None
        parent = self.parent
        base.forget(self)
        if parent is not None:
            parent.child_gone(self)
        for call in self.on_gone or ():
            call()
        self.on_gone = None

    def drop_message(self, message: object, sender: Address) -> None:
        self.base.dead_letter(self.address, message, sender, "stopped")

    def child_gone(self, child: Cell) -> None:
        """Called when a child has stopped."""
        self.disown(child)

    def child_escalated(self, reason: str) -> None:
        """Called when a child escalates a failure. By default only the child stops."""

    # -- inspection

    @property
    def kind(self) -> str:
        raise NotImplementedError

    def snapshot(self) -> Snapshot:
        restarts, effects, timers = self.counts()
        return Snapshot(
            name=self.name,
            address=str(self.address),
            kind=self.kind,
            state=self.state.value,
            depth=self.depth,
            restarts=restarts,
            effects=effects,
            timers=timers,
            children=tuple(child.snapshot() for child in (self.children or {}).values()),
        )

    def counts(self) -> tuple[int, int, int]:
        """Return the numbers of restarts, running effects and pending timers."""
        return 0, 0, 0
