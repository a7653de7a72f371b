"""The session keeper: renews this node's session and reports its state.

It writes the session's deadlines into the shared `Session`, so that lease checks never depend on a
message that may still be queued.
"""

from typing import Final

import structlog
from msgspec import Struct

from actors.fleet.lease import NODE, Lease, LeaseConflict, Session
from actors.fleet.messages import NodeInfo
from actors.fleet.spec import FleetSpec
from actors.machines import lease_renewal as machine
from actors.ports import BrokerError
from actors.retry import level_of
from actors.system import Actor, Address, EffectEnded, handles

log = structlog.get_logger(__name__)

WAKE: Final = "wake"


# -- commands and notifications ---------------------------------------------------------


class BeginSession(Struct, frozen=True):
    """Begin a session and keep it. `listeners` are told of every change."""

    listeners: tuple[Address, ...]


class LeaveSession(Struct, frozen=True):
    """End the session, after all seats were released. Answered by `SessionLeft`."""


class StoreRewound(Struct, frozen=True):
    """The store was restored from an older copy, or replaced. A session from before must end.

    `era` counts how often that has happened.
    """

    era: int


class SessionLeft(Struct, frozen=True):
    """The session is over, whether or not the store recorded that."""


class SessionBegan(Struct, frozen=True):
    epoch: int


class SessionRenewed(Struct, frozen=True):
    """The session was renewed. `again`: it was unconfirmed before."""

    again: bool


class SessionUnconfirmed(Struct, frozen=True):
    """The last renewal is late: keep all seats, but start no turns."""


class SessionEnded(Struct, frozen=True):
    """The session has ended, and with it all seat leases of this node."""

    reason: str


class NodeIdTaken(Struct, frozen=True):
    """A live process has this node's id."""

    lease: Lease


class _Wake(Struct, frozen=True):
    pass


class _WriteTag(Struct, frozen=True):
    """The tag of the effect that writes the session's row. `sent` is when, in monotonic time."""

    sent: float


class SessionKeeper(Actor):
    """Steps the session machine and carries out its effects."""

    def __init__(self, spec: FleetSpec, session: Session) -> None:
        super().__init__()
        self._spec = spec
        self._store = spec.store
        self._machine = machine.SessionMachine(spec.node, spec.owner, spec.timing, seal=spec.seal)
        self._resource = NODE + spec.node
        self._node = spec.node
        self._session = session
        self._about = spec.about(leaving=False, labels=spec.labels, facts=spec.facts)
        self._listeners: tuple[Address, ...] = ()
        self._leaver: Address | None = None  # the sender of LeaveSession, until it has its reply

    @handles(BeginSession)
    def on_begin(self, request: BeginSession, sender: Address) -> None:
        self._listeners = request.listeners
        self._step(machine.Begin(self._about))

    @handles(NodeInfo)
    def on_node_info(self, info: NodeInfo, sender: Address) -> None:
        self._about = self._spec.about(leaving=info.draining, labels=info.labels, facts=info.facts)
        self._session.leaving = info.draining
        self._step(machine.About(self._about))

    @handles(LeaveSession)
    def on_leave(self, _: LeaveSession, sender: Address) -> None:
        self._leaver = sender
        if self._machine.state is machine.State.LEFT:
            self._left()
        else:
            self._step(machine.Leave())

    @handles(StoreRewound, urgent=True)
    def on_rewound(self, rewound: StoreRewound, sender: Address) -> None:
        self._step(machine.Rewound(rewound.era))

    @handles(_Wake, urgent=True)
    def on_wake(self, _: _Wake, sender: Address) -> None:
        self._step(machine.Woken())

    @handles(EffectEnded, urgent=True)
    def on_ended(self, ended: EffectEnded, sender: Address) -> None:
        """Pass the store's reply to the machine. An unexpected exception counts as no reply."""
        error = ended.error
        value = ended.value
        if isinstance(error, LeaseConflict):
            self._step(machine.Refused())
        elif error is not None:
            expected = isinstance(error, BrokerError)
            log.log(
                level_of(error),
                "session_unanswered",
                node=self._node,
                error=str(error),
                known=expected,
            )
            self._step(machine.Unanswered())
        elif isinstance(ended.tag, _WriteTag):
            assert isinstance(value, Lease)
            self._step(machine.Written(value, ended.tag.sent))
        else:
            assert value is None or isinstance(value, Lease)
            self._step(machine.Looked(value))

    # -- the machine --------------------------------------------------------------------

    def _step(self, given: machine.Input) -> None:
        now = self.clock.monotonic()
        effects = self._machine.step(given, now)
        # Update the shared session first: the effects may lead to lease checks.
        self._session.epoch = self._machine.epoch
        self._session.valid_until = self._machine.valid_until
        self._session.start_until = self._machine.start_until
        for effect in effects:
            self._carry_out(effect, now)

    def _carry_out(self, effect: machine.Effect, now: float) -> None:
        match effect:
            case machine.Look():
                self.effect(self._store.read(self._resource), tag=None)
            case machine.Write(lease=lease):
                self.effect(self._store.write(lease), tag=_WriteTag(now))
            case machine.Wake(at=at):
                if at == float("inf"):
                    self.cancel_timer(WAKE)
                else:
                    self.timer(WAKE, max(0.0, at - now), _Wake())
            case machine.Began(epoch=epoch):
                log.info("session_began", node=self._node, epoch=epoch)
                self._notify(SessionBegan(epoch))
            case machine.Renewed(again=again):
                self._notify(SessionRenewed(again))
            case machine.Doubted():
                # Not logged as an error, because a leader election in the broker can cause it.
                # If the renewals stay late, `session_ended` is logged as one.
                log.info("session_unconfirmed", node=self._node)
                self._notify(SessionUnconfirmed())
            case machine.Ended(reason=reason):
                log.error("session_ended", node=self._node, reason=reason)
                self._notify(SessionEnded(reason))
            case machine.Taken(lease=lease):
                log.error("session_taken", node=self._node, owner=lease.owner)
                self._notify(NodeIdTaken(lease))
            case machine.Left():
                self._left()

    def _notify(self, what: object) -> None:
        for listener in self._listeners:
            self.tell(listener, what)

    def _left(self) -> None:
        if self._leaver is not None:
            self.tell(self._leaver, SessionLeft())
            self._leaver = None
