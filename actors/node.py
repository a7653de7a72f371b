"""The root of a node's actors: start order, restarts and drain.

The gateway starts first, then the seats, then the router, so that seats are attached before the
first message is routed. In a drain, the router and the seats finish their turns and requeue the
rest. Then the gateway flushes its settlements, and the session ends last.
"""

from typing import Final

import structlog
from msgspec import Struct
from msgspec.structs import replace

from actors.consumer.actor import ConsumerActor
from actors.consumer.desired_state import DesiredState, desired_state
from actors.consumer.gateway import Gateway
from actors.fleet.membership import HANDOFFS, REBALANCE, Membership
from actors.fleet.messages import InitialSeatsReady, NodeInfo, SeatsDrained
from actors.fleet.session import (
    NodeIdTaken,
    SessionBegan,
    SessionEnded,
    SessionLeft,
    SessionRenewed,
    SessionUnconfirmed,
)
from actors.fleet.spec import FleetSpec
from actors.messages import (
    AddConsumer,
    CancelTurns,
    ClearIncarnation,
    ConsumerRestarted,
    ConsumerStarted,
    DrainConsumer,
    Drained,
    DrainNode,
    Flush,
    Flushed,
    IncarnationCleared,
    LocateConsumer,
    NodeDrained,
    NodeStarted,
    NotStarted,
    StartConsumer,
    StartNode,
)
from actors.ports import ConsumerSpec, LeasingBroker
from actors.system import Actor, Address, ChildFailed, Supervision, Terminated, handles

CUT_GRACE_S: Final = 3.0
"""Time for a consumer to requeue its cancelled turns before it is reported as stuck."""

GATEWAY: Final = "gateway"
ROUTER: Final = "router"
INBOUND: Final = "inbound"
FLEET: Final = "fleet"

ESCALATE: Final = Supervision(on_failure="escalate")
"""For the gateway. Only it knows the deliveries in flight, so the node stops if it fails."""

FOR_EVER: Final = Supervision(on_failure="restart", most=10**9, within_s=3600.0)
"""For consumers: restart without limit, with a backoff that doubles up to 30 s."""

log = structlog.get_logger(__name__)


class NodeSpec(Struct, frozen=True):
    """What the root actor of a node starts.

    - `router` is the consumer that routes incoming events. Without it, the node routes nothing.
    - `epoch` is the epoch under which `AttachMailbox` attaches. With 0, mailboxes are shared.
    - `reclaim_router` requeues the router's orphaned deliveries at the start.
    - `fleet` says which seats the node may acquire. Without it, the node runs no seats.
    """

    broker: LeasingBroker
    router: ConsumerSpec | None = None
    epoch: int = 1
    reclaim_router: bool = False
    fleet: FleetSpec | None = None


class _DrainTimedOut(Struct, frozen=True):
    """The drain timeout has passed, or also the grace period after it (`given_up`)."""

    given_up: bool


class NodeActor(Actor):
    """Parent of the gateway, the router, the fleet's actors and the added consumers."""

    def __init__(self, spec: NodeSpec) -> None:
        super().__init__()
        self._spec = spec
        self._gateway = self.spawn(Gateway, spec.broker, name=GATEWAY, supervision=ESCALATE)
        self._children: dict[str, Address] = {}
        self._desired: dict[Address, DesiredState] = {}
        self._failed: dict[str, None] = {}  # consumers that have failed and not restarted yet
        self._is_shutting_down = False
        self._router_asked = False
        self._router_attached = spec.router is None
        self._starter: Address | None = None  # waits for `NodeStarted`
        self._drainer: Address | None = None  # waits for `NodeDrained`
        self._draining: dict[str, None] = {}
        self._flushed: bool | None = None  # None: not asked yet; False: asked; True: done
        self._cancelled_turns: list[tuple[str, str]] = []  # each turn's consumer and key
        self._stuck: list[str] = []
        self._fleet = None if spec.fleet is None else Membership(self, spec.fleet, self._gateway)
        self._session_left = self._fleet is None
        self._asked_to_leave = False

    # -- start ------------------------------------------------------------------------

    @handles(StartNode)
    def on_start(self, _: StartNode, sender: Address) -> None:
        self._starter = sender
        if self._spec.router is not None:
            self._spawn(desired_state(ROUTER, {INBOUND: self._spec.router}))
        self._continue_start()

    def _continue_start(self) -> None:
        """Take the next step of the start: the fleet's seats, then the router, then the answer."""
        if not self._starter or (self._router_asked and not self._router_attached):
            return
        if self._fleet is not None and not self._fleet.settled and not self._is_shutting_down:
            self._fleet.begin(self)
        elif not self._router_attached and not self._is_shutting_down:
            self._router_asked = True
            # All nodes of a fleet share the router's mailbox.
            epoch = self._spec.epoch if self._fleet is None else 0
            self.tell(self._children[ROUTER], StartConsumer(epoch, self._spec.reclaim_router))
        else:
            self._answer_start(NodeStarted(0 if self._fleet is None else self._fleet.held))

    def _answer_start(self, answer: NodeStarted | NotStarted) -> None:
        if self._starter:
            self.tell(self._starter, answer)
            self._starter = None

    @handles(ConsumerStarted)
    def on_router_started(self, _: ConsumerStarted, sender: Address) -> None:
        self._router_attached = True
        self._continue_start()

    def _spawn(self, desired: DesiredState) -> None:
        """Start a consumer that is restarted after every failure."""
        name = desired.name
        child = self.spawn(ConsumerActor, desired, self._gateway, name=name, supervision=FOR_EVER)
        self._children[name] = child
        self._desired[child] = desired

    @handles(ChildFailed)
    def on_child_failed(self, failed: ChildFailed, sender: Address) -> None:
        """Note the failure. The consumer restarts by itself, unless the node is draining."""
        log.error("consumer_failed", name=failed.name, reason=failed.reason, action=failed.action)
        if desired := self._desired.get(failed.child):
            self._failed[desired.name] = None
            if desired.name in self._draining:
                self._stop_failed(desired.name)

    @handles(ConsumerRestarted)
    def on_begun(self, begun: ConsumerRestarted, sender: Address) -> None:
        self._failed.pop(begun.name, None)

    @handles(AddConsumer)
    def on_consume(self, request: AddConsumer, sender: Address) -> None:
        """Create a consumer for manual attachment. It is created only once, so that the handlers of
        successive attachments do not overlap."""
        name = request.name
        if name not in self._children:
            self._spawn(desired_state(name, dict.fromkeys(request.boxes)))
        self.tell(sender, self._children[name])

    @handles(LocateConsumer)
    def on_locate(self, request: LocateConsumer, sender: Address) -> None:
        known = {GATEWAY: self._gateway, **self._children}
        if self._fleet is not None:
            known |= {REBALANCE: self._fleet.rebalance, HANDOFFS: self._fleet.handoffs}
        self.tell(sender, known.get(request.name))

    # -- the fleet --------------------------------------------------------------------

    @handles(InitialSeatsReady)
    def on_settled(self, settled: InitialSeatsReady, sender: Address) -> None:
        assert self._fleet is not None
        self._fleet.settled = True
        self._fleet.held = settled.seats
        self._continue_start()

    @handles(NodeIdTaken)
    def on_taken(self, taken: NodeIdTaken, sender: Address) -> None:
        """Refuse to start: a live process has this node's id."""
        lease = taken.lease
        why = f"a node that goes by {lease.node!r} is alive ({lease.owner})"
        self._answer_start(NotStarted(why))

    @handles(SessionBegan, SessionRenewed, SessionUnconfirmed, SessionEnded)
    def on_session(self, _: object, sender: Address) -> None:
        """Ignored: the seat supervisor and the rebalancer react to these."""

    @handles(NodeInfo)
    def on_node_info(self, info: NodeInfo, sender: Address) -> None:
        """Pass `info` to the fleet actors. The drain of a shutdown cannot be undone."""
        if self._fleet is not None:
            self._fleet.announce(
                self, replace(info, draining=True) if self._is_shutting_down else info
            )

    @handles(SeatsDrained)
    def on_seats_drained(self, drained: SeatsDrained, sender: Address) -> None:
        self._cancelled_turns += drained.cut
        self._stuck += drained.stuck
        self._draining.pop(FLEET, None)
        self._report_drained()

    @handles(SessionLeft)
    def on_session_left(self, _: SessionLeft, sender: Address) -> None:
        self._session_left = True
        self._report_drained()

    # -- drain ------------------------------------------------------------------------

    @handles(DrainNode)
    def on_drain(self, request: DrainNode, sender: Address) -> None:
        self._drainer = sender
        self._is_shutting_down = True
        self._flushed = None
        self._draining = dict.fromkeys(self._children)
        if self._fleet is not None:
            self._draining[FLEET] = None
            self._fleet.drain(self, request.bound_s)
        for name, child in self._children.items():
            if name in self._failed:
                self._stop_failed(name)
            else:
                self.tell(child, DrainConsumer())
        self.timer("bound", request.bound_s, _DrainTimedOut(given_up=False))
        self._report_drained()

    def _stop_failed(self, name: str) -> None:
        """Stop a failed consumer during a drain and requeue its messages, without a restart."""
        self.watch(self._children[name])
        self.stop(self._children[name])

    @handles(Terminated)
    def on_terminated(self, terminated: Terminated, sender: Address) -> None:
        desired = self._desired[terminated.address]
        self.tell(self._gateway, ClearIncarnation(desired.incarnation + 1, terminated.address))

    @handles(IncarnationCleared)
    def on_cleared(self, cleared: IncarnationCleared, sender: Address) -> None:
        desired = self._desired[cleared.owner]
        self.on_drained(Drained(desired.name, tuple(desired.cancelled_turns)), cleared.owner)

    @handles(Drained)
    def on_drained(self, drained: Drained, sender: Address) -> None:
        self._draining.pop(drained.name, None)
        self._cancelled_turns.extend((drained.name, key) for key in drained.cut)
        self._report_drained()

    @handles(Flushed)
    def on_flushed(self, _: Flushed, sender: Address) -> None:
        self._flushed = True
        self._report_drained()

    @handles(_DrainTimedOut)
    def on_bound(self, bound: _DrainTimedOut, sender: Address) -> None:
        """The drain has timed out. Cancel the turns; at a second timeout, report what is stuck."""
        if bound.given_up:
            self._report_drained(stuck=tuple(self._draining) or (GATEWAY,))
            return
        for name in self._draining:
            if name in self._children:  # the seat supervisor cancels the fleet's turns
                self.tell(self._children[name], CancelTurns())
        self.timer("bound", CUT_GRACE_S, _DrainTimedOut(given_up=True))

    def _report_drained(self, stuck: tuple[str, ...] = ()) -> None:
        """Take the drain's next step: flush the gateway, then end the session, then reply.

        If a seat is stuck, the session is left to expire, because that seat's handler may still
        run.
        """
        if not self._drainer:
            return
        if self._flushed is None and not self._draining:
            self._flushed = False
            self.tell(self._gateway, Flush())
        stuck = (*self._stuck, *stuck)
        if self._flushed and not stuck and not self._session_left and not self._asked_to_leave:
            assert self._fleet is not None
            self._asked_to_leave = True
            self._fleet.leave(self)
        if stuck or (self._flushed and self._session_left):
            self.cancel_timer("bound")
            self.tell(self._drainer, NodeDrained(tuple(self._cancelled_turns), stuck))
            self._drainer = None
