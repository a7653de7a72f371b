"""`Node` builds, starts and stops the broker, the actors, the web server and the admin socket.

The parts stop in the reverse order of their start. A start that fails stops the parts that it had
already started.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self

import structlog

from actors.consumer.seat import CONTROL, INBOX, REFLECT
from actors.delivery import BatchOptions, Mailbox
from actors.machines.lease_cache import LeaseCache
from actors.machines.placement import Strategy, fair_shares
from actors.machines.protocol import PROTOCOL
from actors.machines.timing import Timing
from actors.messages import NodeDrained
from actors.node import NodeSpec
from actors.ports import Clock, ConsumerSpec
from actors.runtime import IdTaken, SeatRuntime
from actors.system import SystemClock
from actors.watchdog import Watchdog
from crewlet import logs, topics
from crewlet.a2a.service import A2AService
from crewlet.broker import open_broker
from crewlet.broker.health import Supervising, Trouble, trouble_of
from crewlet.broker.port import CompanyBroker
from crewlet.broker.server.space import disk_usage
from crewlet.company import Company, NodeSettings, checked_settings, load_company
from crewlet.coordination.leases import BucketLeases
from crewlet.coordination.protocol import refuse_older_nodes
from crewlet.errors import NodeRefused
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import OrgStarted, OrgStopped, TaskAssigned
from crewlet.handlers import OverdueCalls
from crewlet.inbound.batch_routing import AT_ONCE
from crewlet.inbound.followers import Followers
from crewlet.inbound.lookup import Look, Lookups
from crewlet.inbound.router import Router
from crewlet.node.agents import build_agent_services
from crewlet.node.alarms import NodeAlarms
from crewlet.node.api import NodeApi
from crewlet.node.current_company import CurrentCompany
from crewlet.node.data_folder import DataFolder
from crewlet.node.fleet import Disk, FleetService
from crewlet.node.fleet_spec import FleetSpecBuilder, has_data, singletons_of
from crewlet.node.history import start_history
from crewlet.node.ingress import WebhookEdge, check_storage
from crewlet.node.joint_stop import wait_for_stopping_peers
from crewlet.node.live import LiveStream
from crewlet.node.mailboxes import ensure_mailboxes, first_mailboxes
from crewlet.node.metrics import NodeMetrics
from crewlet.node.pauses import Pauses, PauseWatch, SeatHolds
from crewlet.node.reconcile import RevisionReconciler
from crewlet.node.record import open_record
from crewlet.node.retention import NodeRetention
from crewlet.node.router_takeover import RouterTakeover
from crewlet.node.seat_factory import Reflect, SeatFactory
from crewlet.node.seat_handlers import SeatHandlers
from crewlet.node.state_logs import StateLogRunner, check_state_logs, log_trouble
from crewlet.node.telemetry import Telemetry
from crewlet.node.verbs import AdminServer
from crewlet.node.wakes import NodeWakes
from crewlet.queue import Published, Publisher
from crewlet.queue.decode import read_together
from crewlet.queue.publisher import UNKNOWN_AFTER_S
from crewlet.runs.runs import Runs
from crewlet.turns.ledger import Ledger
from crewlet.turns.provider_health import ProviderHealth
from crewlet.turns.running import TurnRegistry
from crewlet.turns.services import Services
from crewlet.web import WebServer, make_app

FLUSH_S: Final = 2.0
"""How long a drain waits for recorded events to reach the broker."""

log = structlog.get_logger(__name__)


class Node:
    """One process's share of a company. Use it as `async with Node(...) as node:`.

    Leaving the block drains the node: running turns finish or their messages are requeued. Invalid
    settings raise ConfigError. docs/guide/embedding.md describes all arguments.

    `turn` is the handler of every seat that has none of its own in the company file. `reflect` is
    called with each finished turn. `lookups` find, by source, the conversations that payloads do
    not name. `web=False` opens no webhook port and `admin=False` no socket. `folder` is where
    handlers are imported from and commands run. `watchdog` exits the process with code 75 if the
    event loop is blocked for longer than the leases last. `apply` makes `company` the active
    revision (docs/guide/revisions.md). `strategy` decides placement and must be the same on every
    node (docs/guide/fleet.md)."""

    def __init__(
        self,
        company: Company | Path | str,
        *,
        turn: Callable[..., Any] | None = None,
        reflect: Reflect | None = None,
        lookups: Mapping[str, Look] | None = None,
        settings: NodeSettings | None = None,
        data: Path | str = ".crewlet",
        web: bool = True,
        admin: bool = True,
        folder: Path | None = None,
        broker: CompanyBroker | None = None,
        clock: Clock | None = None,
        watchdog: bool = False,
        apply: bool = False,
        strategy: Strategy = fair_shares,
    ) -> None:
        logs.use_standard_logging()
        loaded = company if isinstance(company, Company) else load_company(Path(company))
        self.current = CurrentCompany(loaded, self._build_handlers)
        self.settings = checked_settings(settings or NodeSettings(), own_broker=broker is None)
        self.clock: Clock = clock or SystemClock()
        self.turns = TurnRegistry(self.settings.node.max_concurrent)
        self.strays = OverdueCalls()
        self.stopping = asyncio.Event()
        self.protocol: int = PROTOCOL
        self.lost = False
        self.failed = False
        self.failure = ""
        self.disowned: tuple[str, ...] = ()
        self._folder = None if broker is not None and not admin else DataFolder(Path(data))
        if folder is None and not isinstance(company, Company):
            folder = Path(company).parent
        # Absolute, because a handler may change the process's working directory.
        self._company_folder = None if folder is None else Path(folder).absolute()
        self.current.folder = folder or Path()
        self._turn = turn
        self._reflect = reflect
        self._lookups = Lookups(lookups or {}, self._company_folder)
        self._web = WebServer() if web else None
        self.api = NodeApi(self)
        self.live = LiveStream(self)
        self.alarms = NodeAlarms(self)
        self._admin = admin
        self._apply = apply
        self._strategy = strategy
        self._given_broker = broker
        self._closers = AsyncExitStack()
        self._early_listeners: list[Callable[[str, Event], None]] = []
        self._drained: NodeDrained | None = None
        self._watchdog = Watchdog(self._timing.valid_s) if watchdog else None

    # -- start and stop ---------------------------------------------------------------

    async def start(self) -> None:
        """Start all parts in order. If one fails, stop the others again.

        Raises a CrewletError that says what to do, or a BrokerError if the broker does not
        answer."""
        try:
            await self._start()
        except BaseException:
            await self._closers.aclose()
            raise

    async def _start(self) -> None:
        self.current.load_handlers()
        if self._folder is not None:
            self._folder.hold()
            self._closers.callback(self._folder.release)
        self.broker = await self._open_broker()
        self._closers.push_async_callback(self.broker.stop)
        if isinstance(self.broker, Supervising):
            self.broker.on_failure = self._on_failure
        await refuse_older_nodes(
            self.broker.store, self.protocol, ttl_s=self._timing.ttl_s, seal=self._seal
        )
        self.queue = Publisher(self.broker, node_id=self.node_id, clock=self.clock)
        self.telemetry = Telemetry(self, self._closers)
        self.metrics = NodeMetrics(self)
        data = self._folder.path if self._folder is not None else None
        self.record = open_record(self, data, self._closers)
        for listener in self._early_listeners:
            self.queue.add_listener(listener)
        self.edge = WebhookEdge(
            self.current.get, self.queue, self.clock, self.trouble, self.broker.store
        )
        self.ledger = Ledger(self.broker.store)
        self.pauses = Pauses(self.broker.store, self.queue, self.clock)
        self._a2a = A2AService(self.current.get, self.broker, self.queue, self.ledger, self.clock)
        self.channels = self._a2a.channels
        self._leases = BucketLeases(self.broker.store)
        self._lease_cache = LeaseCache(self._timing)
        self.fleet = FleetService(self, self._lease_cache)
        self.history = await start_history(self, self._lease_cache, self._folder, self._closers)
        self.reconcile = RevisionReconciler(
            self.current,
            node_id=self.node_id,
            broker=self.broker,
            queue=self.queue,
            clock=self.clock,
            fleet=self.fleet,
            runtime=lambda: self.runtime,
        )
        await self.reconcile.begin(alone=self._alone, forced=self._apply)
        await self._start_state_logs(data)
        in_flight = await ensure_mailboxes(self.broker, first_mailboxes(self.company))
        spec = self._spec(in_flight)
        self.runtime = SeatRuntime(spec, clock=self.clock, on_failure=self._on_failure)
        self._closers.push_async_callback(self.runtime.stop)
        self.pause_watch = PauseWatch(
            self.broker.store, self.pauses, self.turns, lambda: self.runtime
        )
        self._closers.push_async_callback(self.pause_watch.stop)
        self.pause_watch.start()
        if self._watchdog is not None:  # before the first seat works on its queued messages
            self._watchdog.arm()
            self._closers.callback(self._watchdog.disarm)
        try:
            await self.runtime.start()
        except IdTaken as error:
            raise NodeRefused(
                f"{error}: two processes must not share a node id; give this one another "
                "(`node: {id: ...}` in its node file, or CREWLET_NODE_ID)"
            ) from None
        await self._start_interfaces()
        self.edge.ready = True
        seats = tuple(seat.handle for seat in self.company.agents())
        self._record(types.ORG_STARTED, OrgStarted(company=self.company.name, seats=seats))
        log.info("node_started", node=self.node_id, company=self.company.name, seats=len(seats))

    async def _start_state_logs(self, data: Path | None) -> None:
        runner = StateLogRunner(
            self.broker,
            node_id=self.node_id,
            clock=self.clock,
            data=data,
            has_data=has_data(self.settings),
            mode=self.settings.retention.mode,
        )
        self.state_logs = runner.service
        self._closers.push_async_callback(runner.stop)
        self.retention = NodeRetention(runner.service, self.broker, self.settings.retention)
        self.wakes = NodeWakes(
            runner.service,
            self.current.get,
            self.queue,
            self.broker.store,
            folder=self.current.folder,
            others=self.fleet.others,
            runtime=lambda: self.runtime,
        )
        self._closers.push_async_callback(self.wakes.stop)
        self.reconcile.add_listener(runner.follow)
        await runner.follow(self.company)

    async def _start_interfaces(self) -> None:
        if self._web is not None and self._has_role("ingress"):
            api = self.settings.api
            app = make_app(self.edge, trouble=self._unready, tracer=self.telemetry.tracer)
            await self._web.start(app, api.host, api.port)
            self._closers.push_async_callback(self._web.stop)
        if self._has_role("ingress"):
            for listener in (self.edge.mattermost, self.edge.slack):
                self._closers.push_async_callback(listener.stop)
                await listener.follow(self.company)
                self.reconcile.add_listener(listener.follow)
        self._closers.push_async_callback(self.reconcile.stop)
        await self.reconcile.start()
        self.metrics.start(self._closers)
        self._closers.push_async_callback(self.api.stop)
        await self.api.start()
        self._closers.push_async_callback(self.live.stop)
        if self._admin and self._folder is not None:
            admin = AdminServer(self, self._folder.path)
            self._closers.push_async_callback(admin.stop)
            await admin.start()

    async def _open_broker(self) -> CompanyBroker:
        if self._given_broker is not None:
            await self._given_broker.start()
            return self._given_broker
        assert self._folder is not None
        return await open_broker(
            self.settings.stream,
            node_id=self.node_id,
            data_dir=self._folder.path,
            lease_ttl_s=self._timing.ttl_s,
            seal=self._seal,
        )

    def _unready(self) -> Trouble | None:
        return self.trouble() or log_trouble(self.state_logs)

    def _on_failure(self, reason: str) -> None:
        """Ask for a stop because the actors or the broker failed. The messages stay queued."""
        log.critical("node_failed", reason=reason)
        self.failed, self.failure = True, reason
        self.stopping.set()

    async def drain(self, bound_s: float | None = None) -> NodeDrained:
        """Start no new turns. Cancel those that still run after `bound_s` and requeue their
        messages."""
        if self._drained is None:
            if self._watchdog is not None:  # a slow shutdown must not trigger a hard exit
                self._watchdog.disarm()
            self.edge.draining = True
            self.stopping.set()  # a drain cannot be undone
            bound_s = self.settings.drain_timeout_s if bound_s is None else bound_s
            until = self.clock.monotonic() + bound_s
            if self.failed:  # the actors or the broker are gone
                self._drained = NodeDrained((), ())
            else:
                self._drained = await self.runtime.drain(bound_s)
            self.disowned = await self.strays.abandon_all()
            interrupted = tuple(f"{seat} {key}" for seat, key in self._drained.cut)
            body = OrgStopped(company=self.company.name, interrupted=interrupted)
            self._record(types.ORG_STOPPED, body)
            await self.queue.flush(FLUSH_S)
            if self.settings.stream.cluster is not None and isinstance(self.broker, Supervising):
                self.broker.linger_s = await wait_for_stopping_peers(
                    self._lease_cache, self.clock, self.node_id, until
                )
        return self._drained

    async def stop(self) -> None:
        """Drain, then stop all parts in reverse order. Idempotent."""
        try:
            if self._drained is None and hasattr(self, "runtime"):
                await self.drain()
        finally:
            await self._closers.aclose()

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.stop()

    # -- public interface -------------------------------------------------------------

    @property
    def company(self) -> Company:
        """The company that the node runs now."""
        return self.current.company

    @company.setter
    def company(self, company: Company) -> None:
        self.current.company = company

    @property
    def hands(self) -> SeatHandlers:
        """Released name of `current.handlers`."""
        return self.current.handlers

    @hands.setter
    def hands(self, handlers: SeatHandlers) -> None:
        self.current.handlers = handlers

    @property
    def node_id(self) -> str:
        return self.settings.node.id

    @property
    def url(self) -> str:
        """Base URL of the web server; empty if the node has none."""
        if self._web is None or not self._web.port:
            return ""
        host = self.settings.api.host
        return f"http://{f'[{host}]' if ':' in host else host}:{self._web.port}"

    def trouble(self) -> Trouble | None:
        """Return why the node's embedded broker cannot take new messages; None if it can."""
        return trouble_of(self.broker)

    async def send(
        self, handle: str, text: str, *, sender: str = "", within_s: float = UNKNOWN_AFTER_S
    ) -> Published:
        """Put a task into a seat's inbox and return once it is stored.

        Raises NodeRefused if `handle` is not an agent seat, StorageFull if the broker's disk has
        no room, and PublishUnknown if the broker does not confirm within `within_s`."""
        if not hasattr(self, "queue"):
            raise NodeRefused("the node has not started: send inside `async with node:`")
        seat = self.company.seat(handle)
        if seat is None or not seat.is_agent:
            known = ", ".join(s.handle for s in self.company.agents()[:20])
            what = "a human seat, which runs no turns" if seat else "not a seat of this company"
            raise NodeRefused(f"{handle!r} is {what}; agent seats: {known}")
        check_storage(self.trouble())
        body = TaskAssigned(handle=handle, text=text, sender=sender)
        event = Event.new(
            types.TASK_ASSIGNED,
            at=self.clock.now(),
            trace=Trace.below_current(),
            source=sender,
            payload={"recipient_handle": handle},
            body=body,
        )
        return await self.queue.publish(topics.inbox(handle), event, within_s=within_s)

    def on_answer(self, heard: Callable[[str, str], None]) -> None:
        """Call `heard(handle, answer)` for each turn that this node finishes with an answer."""

        def listener(topic: str, event: Event) -> None:
            if (
                event.type == types.AGENT_TURN_COMPLETED
                and event.value("outcome", str, "") == "ack"
            ):
                heard(event.value("agent_role", str, ""), event.value("answer", str, ""))

        if hasattr(self, "queue"):
            self.queue.add_listener(listener)
        else:
            self._early_listeners.append(listener)

    def consumed(self, handle: str, box: str) -> ConsumerSpec:
        """Return the consumer spec of one of a seat's mailboxes."""
        make = {
            INBOX: self._seat_factory.inbox,
            CONTROL: self._seat_factory.control,
            REFLECT: self._seat_factory.reflect,
        }
        return make[box](handle)

    async def holds_of(self, handle: str) -> Sequence[str]:
        """Return the holds to set before the seat's inbox is attached. A pause may follow later."""
        return await self._seat_factory.holds_of(handle)

    # -- assembly ---------------------------------------------------------------------

    def _spec(self, in_flight: frozenset[Mailbox]) -> NodeSpec:
        followers = Followers(self.broker.store)
        holds, store = SeatHolds(lambda: self.runtime), self.broker.store
        self.outages = ProviderHealth(holds, self.queue, self.clock)
        self._closers.push_async_callback(self.outages.stop)
        self.runs = Runs(store, self.queue, self.ledger, holds, self.clock, self.node_id)
        data = self._folder.path if self._folder is not None else None
        self.agents = build_agent_services(self, data, self._closers)
        services = Services(
            company=self.current.get,
            node_id=self.node_id,
            queue=self.queue,
            ledger=self.ledger,
            followers=followers,
            turns=self.turns,
            clock=self.clock,
            holds=holds,
            outages=self.outages,
            runs=self.runs,
            ask_service=self._a2a.asking,
            outboxes=(self._a2a.answering,),
            data=data if self._admin else None,
            agents=self.agents,
            tracing=self.telemetry.tracing,
            prepare=self.wakes.costs.prepare,
        )
        self._seat_factory = SeatFactory(
            self.current,
            services,
            self.broker,
            self.pauses,
            self._reflect,
        )
        self.reconcile.add_listener(self.outages.revised)
        singletons = singletons_of(
            self, self._leases, self._lease_cache, {"channels": self._a2a.sweep.run}
        )
        self.takeover = RouterTakeover(self.broker, self._lease_cache, self.clock, self.node_id)
        self._closers.push_async_callback(self.takeover.stop)
        builder = FleetSpecBuilder(
            self,
            self._leases,
            self._lease_cache,
            self._seat_factory,
            singletons,
            self._strategy,
            alone=self._alone,
            seal=self._seal,
        )
        return NodeSpec(
            self.broker,
            router=self._router(followers) if self._has_role("ingress") else None,
            reclaim_router=self._alone and topics.inbound() in in_flight,
            fleet=builder.spec(),
        )

    def _router(self, followers: Followers) -> ConsumerSpec:
        router = Router(
            self.current.get,
            queue=self.queue,
            followers=followers,
            store=self.broker.store,
            clock=self.clock,
            lookups=self._lookups,
            retained=self.wakes.duty.read_retained,
        )
        return ConsumerSpec(topics.inbound(), read_together, router.run, several)

    def _build_handlers(self, company: Company) -> SeatHandlers:
        """Build the handlers of a company; ConfigError if it cannot run on this node."""
        self._lookups.check(company)
        check_state_logs(company, self._given_broker, self.settings.stream)
        return SeatHandlers(company, self._turn, self.turns, self.strays, self._company_folder)

    @property
    def _timing(self) -> Timing:
        return self.settings.lease

    def disk(self) -> Disk | None:
        """Measure the data folder's file system. None without a folder, or if it does not tell."""
        total, _, free = disk_usage(self._folder.path) if self._folder is not None else (0, 0, 0)
        return Disk(free, total) if total else None

    @property
    def _seal(self) -> str:
        return self._folder.seal if self._folder is not None else ""

    @property
    def _alone(self) -> bool:
        """Whether this node is the only client of its broker (in this process, or its child)."""
        return self.settings.stream.alone

    def _has_role(self, role: str) -> bool:
        """A node that lists no roles has all roles."""
        roles = self.settings.node.roles
        return not roles or role in roles

    def _record(self, event_type: str, body: OrgStarted | OrgStopped) -> None:
        event = Event.new(event_type, at=self.clock.now(), trace=Trace.root(), body=body)
        self.queue.record_soon(event)


def several() -> BatchOptions:
    """Return the router's batch options: route messages concurrently, without linger."""
    return BatchOptions(max_batch=AT_ONCE)
