"""The types with which a feature plugs into a node.

A feature is a function that gets a `Host`, with what it may use, and returns `Parts`, with what it
adds. `crewlet.node.features` lists the features.
"""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass, field, fields
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from actors.fleet.lease import SeatLease
from actors.fleet.singleton import RESTART_PAUSE_S
from actors.machines.placement import Demand
from actors.ports import Clock
from crewlet.agents.ports import Approver, BudgetService, CallCheck
from crewlet.agents.prompt import FeatureBriefing
from crewlet.agents.services import AgentServices
from crewlet.agents.tools.caller import Scope
from crewlet.agents.trust.threads import ReadThread
from crewlet.agents.workspaces.service import Workspaces
from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.port import CompanyBroker
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore, Chores
from crewlet.company import Company, NodeSettings, Seat
from crewlet.company.secret import Secret
from crewlet.events import Event
from crewlet.framework.domains.register import StateLog
from crewlet.framework.domains.seats import is_agent_or_program
from crewlet.framework.erasure import Eraser, HasErased
from crewlet.framework.operation import AnyOperation
from crewlet.framework.people import People
from crewlet.framework.removed_seat import RemovedSeat
from crewlet.framework.todo import Todo
from crewlet.inbound.disabled import DisabledSeats, whom_to_ask
from crewlet.inbound.refusals import Refusals
from crewlet.inbound.router import ReadRetained
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.history.reader import FleetHistory
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.context import QuestionSender
from crewlet.turns.contract.tool_source import ToolSource
from crewlet.turns.contract.turn import Turn
from crewlet.turns.hooks import Outbox, TurnHooks, TurnTracer
from crewlet.turns.ledger.store import Ledger
from crewlet.turns.outages.provider_health import ProviderHealth
from crewlet.turns.running import TurnRegistry
from crewlet.turns.running_reflection import RunningReflection
from crewlet.turns.runs.runs import Runs

type Run = Callable[[SeatLease], Coroutine[Any, Any, None]]
"""A singleton's work. It checks its lease before each action that must not be done by two nodes."""


@dataclass(frozen=True)
class Singleton:
    """A task that only one node of the fleet runs, by default one with the role `workers`.

    - `run` works until it is cancelled, and is started again if it ends.
    - `reads_logs` moves it to a node with the role `data`, while the company uses a domain.
    - `when` says whether a company needs the task. If not, the task has no lease.
    - `every_s` makes it a periodic `Chore`. `run` is then one round, and `first_s` is the wait
      before the first.
    """

    name: str
    run: Run
    reads_logs: bool = False
    when: Callable[[Company], object] = lambda company: True
    every_s: float | Callable[[], float] | None = None
    first_s: float = 0.0

    def chore(self, lease: SeatLease, clock: Clock) -> Chore:
        async def run_if_held() -> None:
            if lease.may_start(clock.monotonic()):
                await self.run(lease)

        if self.every_s is None:
            return Chore(
                self.name, partial(self.run, lease), RESTART_PAUSE_S, runs_until_cancelled=True
            )
        return Chore(self.name, run_if_held, self.every_s, first_s=self.first_s)


@dataclass(frozen=True)
class Companion:
    """A task of each seat for which `when` holds, on the seat's node and under its lease.

    It runs beside the seat's turns, also while the seat is paused or held."""

    name: str
    run: Callable[[str, SeatLease], Coroutine[Any, Any, None]]
    when: Callable[[str], object]


class Reflector(Protocol):
    """Gets the `turn_completed` of each seat that it `reads`, on the seat's node, at least once."""

    def reads(self, handle: str) -> bool: ...

    async def reflect(self, handle: str, event: Event) -> None: ...


@dataclass(frozen=True, kw_only=True)
class Parts:
    """What features add to a node. `+` joins those of two features, in that order."""

    verbs: Mapping[str, AnyOperation] = field(default_factory=dict)
    tools: tuple[ToolSource, ...] = ()
    threads: tuple[ReadThread, ...] = ()
    """Each reads the earlier messages of some conversations."""
    briefing: tuple[Callable[[Turn], Awaitable[FeatureBriefing | str]], ...] = ()
    """What a model reads before its task. A plain text is data; '' for none."""
    call_checks: tuple[CallCheck, ...] = ()
    """Asked before a tool call is approved or begun."""
    hooks: TurnHooks = field(default_factory=TurnHooks)
    outboxes: tuple[Outbox, ...] = ()
    reflectors: tuple[Reflector, ...] = ()
    singletons: tuple[Singleton, ...] = ()
    companions: tuple[Companion, ...] = ()
    domains: tuple[StateLog, ...] = ()
    """Filled by `with_log`."""
    listeners: tuple[Callable[[str, Event], None], ...] = ()
    """Called with the topic and each event that this node has published. They must not block."""
    before_delay: tuple[Callable[[str, Event], Awaitable[None]], ...] = ()
    """Called with the seat and a task before this node stores the task for later."""
    follow: tuple[Callable[[Company], Awaitable[None]], ...] = ()
    """Called with the company before the first turn, and with each later revision."""
    chores: tuple[Chore, ...] = ()
    """Each node starts them once its seats run, and stops them before the seats."""
    running: tuple[Callable[[], AbstractAsyncContextManager[object]], ...] = ()
    """Blocks that the node enters once its seats run, and leaves before they stop."""
    todo: tuple[Callable[[], Awaitable[Sequence[Todo]]], ...] = ()
    """Each returns rows for the inbox of people."""
    questions: tuple[Callable[[str], Awaitable[Sequence[Todo]]], ...] = ()
    """Each returns a seat's open questions to people that are not runs, for `crewlet why`."""
    reasons: tuple[Callable[[str], Sequence[tuple[str, str]]], ...] = ()
    """Each returns the code and the text of further lines about a seat, for `crewlet why`."""
    holdings: tuple[Callable[[str], Awaitable[Mapping[str, int]]], ...] = ()
    """Each counts a seat's data by kind. A seat that has any is retired only by a person."""
    retire: tuple[Callable[[str], Awaitable[None]], ...] = ()
    """Called with the handle of a retired seat, to delete what is stored for it."""
    erasers: tuple[Eraser, ...] = ()
    """Each removes what the feature has stored of an erased conversation."""
    open_ids: tuple[Callable[[], Awaitable[Iterable[str]]], ...] = ()
    """Each returns the ids of messages and channels whose stored rows its open work needs."""
    provides: tuple[object, ...] = ()
    """Objects that later features find with `Host.use`, and the `DomainSpec` of a derived log."""

    # What the core calls. Each has one provider.
    spending: BudgetService | None = None
    approver: Approver | None = None
    asks: QuestionSender | None = None
    people: People | None = None
    reveal: Callable[[Secret], Awaitable[str]] | None = None
    """Returns a secret's text, with the current value of any token in it that is renewed."""
    operator_scope: Callable[[AgentServices, Seat], Awaitable[Scope]] | None = None
    """Gives the checkout and the sandbox for a seat's tool servers outside a turn."""
    tracing: TurnTracer | None = None
    retained: ReadRetained | None = None
    scrape: Callable[[], Awaitable[bytes]] | None = None

    def __add__(self, other: Parts) -> Parts:
        names = (one.name for one in fields(self))
        return Parts(**{n: _joined(n, getattr(self, n), getattr(other, n)) for n in names})

    def get[T](self, kind: type[T]) -> T:
        """Return the provided object of this class."""
        for one in self.provides:
            if isinstance(one, kind):
                return one
        raise LookupError(f"no feature provides a {kind.__name__}; list its feature earlier")


def _joined(name: str, first: Any, second: Any) -> Any:
    """Join the values that two features give for the field `name` of `Parts`.

    Raises ValueError if both provide what only one may.
    """
    if first is None or second is None:
        return second if first is None else first
    if isinstance(first, Mapping):
        if twice := first.keys() & second.keys():
            raise ValueError(f"two features declare the {name} {sorted(twice)}")
        return {**first, **second}
    if isinstance(first, tuple | TurnHooks):
        return first + second
    raise ValueError(f"two features provide `{name}`")


@dataclass(frozen=True, kw_only=True)
class Vitals:
    """What a node knows of its own condition. Read it only once the seats run."""

    states: Callable[[Sequence[Seat]], Awaitable[Mapping[str, str]]]
    """Returns the code of `crewlet why` for each of these seats of the node."""
    behind: Callable[[], str]
    """Returns the revision that the node has refused, with the reason, or ''."""
    outages: ProviderHealth
    refusals: Refusals
    record: EventStore
    history: FleetHistory
    removed_seats: Callable[[], Awaitable[Sequence[RemovedSeat]]]
    """Returns the seats that the company lacks and that still hold something."""
    todo: Callable[[], Sequence[Callable[[], Awaitable[Sequence[Todo]]]]] = tuple
    """Returns `Parts.todo` of all features, also of those that a user has appended."""
    is_stopping: Callable[[], bool] = bool
    reflections: Callable[[], tuple[RunningReflection, ...]] = tuple


class Fleet(Protocol):
    """`crewlet.node.fleet.FleetService` implements and describes it."""

    def owner_of(self, handle: str) -> str | None: ...

    async def alive(self) -> Sequence[str]: ...

    def barred(self, demand: Demand) -> Sequence[str]: ...

    async def states(self) -> Mapping[str, str]: ...

    def missed(self) -> Sequence[str]: ...

    async def others(self) -> Sequence[str]: ...

    async def move(self, handle: str, node: str) -> tuple[bool, str]: ...

    async def hand_off(self, singleton: str) -> None: ...


class KeptRevision(Protocol):
    @property
    def number(self) -> int: ...

    @property
    def by(self) -> str: ...

    @property
    def at(self) -> datetime: ...


class Revisions(Protocol):
    """The revisions of the company. A method raises Refused for a number that it cannot serve."""

    file: Path | None
    """The file that a restart would apply. In a fleet there is none."""

    @property
    def number(self) -> int:
        """The revision that this node runs; 0 for a company without a file."""

    async def kept(self) -> Sequence[KeptRevision]:
        """Return the stored revisions. The oldest comes first, and the last is active."""

    async def undone(self, since: datetime) -> int | None:
        """Return the revision whose changes a node's start has undone after `since`, or None.

        It is None again once a further revision is applied.
        """

    async def text_of(self, number: int | None) -> str:
        """Return the text of the revision `number`, or of the active one if that is None."""

    async def company_at(self, number: int) -> Company:
        """Return the active company, if it has this number."""

    async def parse(self, text: str) -> Company:
        """Parse a company file, without importing or running anything. Raises ConfigError."""

    async def check(self, text: str) -> tuple[Company, list[str]]:
        """Like `parse`, and build the handlers. Also return the warnings."""

    async def activate(self, company: Company, after: int, by: str) -> int:
        """Make a checked company the successor of the active revision, and return its number."""


async def _is_never_paused(handle: str) -> bool:
    return False


@dataclass(frozen=True, kw_only=True)
class Host:
    """What a feature may use. A feature that holds resources pushes its stop on `closers`.

    `setup` runs before the node has chosen its revision, published an event or run a state log.
    Features stop after the seats and before the state logs."""

    company: Callable[[], Company]
    folder: Path
    """The folder of the company file."""
    node_id: str
    settings: NodeSettings
    broker: CompanyBroker
    store: Store
    tables: Callable[[], Sequence[StoreTable[Any]]]
    watch_erasures: Callable[[], Awaitable[HasErased]]
    """Call it before copying the stores. It first waits a while for the running erasures."""
    queue: Publisher
    clock: Clock
    fleet: Fleet
    revisions: Revisions
    turns: TurnRegistry
    ledger: Ledger
    runs: Runs
    state_logs: StateLogService
    vitals: Vitals
    chores: Chores
    closers: AsyncExitStack
    data: Path | None = None
    """The node's data folder, if it has one."""
    earlier: Parts = field(default_factory=Parts)
    provided: Callable[[], Sequence[object]] = tuple
    workspaces: Callable[[], Workspaces | None] = lambda: None
    """Call it only once the seats run. A node without a data folder has none."""
    agents: Callable[[], AgentServices | None] = lambda: None
    """For a `Job` outside a turn. Call it only once the seats run."""
    has_model: Callable[[str], bool] = lambda handle: True
    """False if a user's code runs the seat's turns, also code given to `Node(turn=...)`."""
    is_paused: Callable[[str], Awaitable[bool]] = _is_never_paused
    """Whether a person has paused the seat. Raises StoreUnavailable."""
    run_timers: Run | None = None
    """Releases delayed tasks and ends expired ones. It needs the lease of a singleton."""
    begin_erasure: Callable[[str, str, str], Awaitable[object]] | None = None
    """Gets a seat (or '' for all), a conversation and the caller's name. Raises NodeRefused."""
    disabled: DisabledSeats = field(default_factory=DisabledSeats)

    def approvers_to_ask(self, handle: str) -> tuple[str, ...]:
        """Return the seat's approvers for a question on an item, as `whom_to_ask` chooses them."""
        return whom_to_ask(self.company().approvers_of(handle), self.disabled.known)

    def is_agent_or_program(self, handle: str) -> bool:
        """Whether a model works the seat, and not a Python or command handler."""
        return is_agent_or_program(self.company(), handle, self.has_model(handle))

    def use[T](self, kind: type[T]) -> T:
        """Return what an earlier feature `provides`."""
        return self.earlier.get(kind)

    def find[T](self, kind: type[T]) -> T | None:
        """Return what any feature `provides`, also a later one. Call it after `setup`."""
        return next((one for one in self.provided() if isinstance(one, kind)), None)


type Feature = Callable[[Host], Awaitable[Parts]]


@dataclass(frozen=True)
class LogFeature:
    """A feature with a state log. Checks and restores need `log` while no node runs."""

    log: StateLog
    setup: Feature

    async def __call__(self, host: Host) -> Parts:
        return await self.setup(host) + Parts(domains=(self.log,))


def with_log(log: StateLog) -> Callable[[Feature], Feature]:
    """Decorate a `setup`. The node then runs the log, and serves its verbs, routes and tools."""
    return lambda setup: LogFeature(log, setup)
