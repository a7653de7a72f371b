"""State machine for a node's session: acquire, renew, expire, acquire again.

A session is the node's own lease: one row in the store, which the node rewrites regularly. The node
holds its seats only while the session is valid. If the store loses writes that it had confirmed, as
after a restore, its revisions begin a new era.

Validity counts from the time at which the last applied renewal was sent, however late its reply
arrives. Reading the row extends nothing. A session that has ended stays ended.

The caller carries out effects in order and answers each `Look` or `Write` once; only one is
outstanding at a time. Each `Wake` replaces the previous one.
"""

from enum import Enum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from actors.fleet.lease import NODE, Lease, era_of
from actors.machines.timing import TTL, Timing, patience_s

AGAIN_S: Final = 0.5
"""Pause before a read or write is retried."""

LOST: Final = "the session's row was changed or deleted"
LAPSED: Final = "no renewal was applied in time"
REWOUND: Final = "the broker went back in time"


class State(Enum):
    OUT = "out"
    TAKING = "taking"
    HELD = "held"
    LEAVING = "leaving"
    LEFT = "left"


# -- inputs -------------------------------------------------------------------------------


class Begin(Struct, frozen=True):
    """Acquire a session. `about` is the node information to store in the row."""

    about: dict[str, str]


class About(Struct, frozen=True):
    """Replace the node information in the row."""

    about: dict[str, str]


class Looked(Struct, frozen=True):
    """The result of `Look`: the stored row, or None."""

    lease: Lease | None


class Written(Struct, frozen=True):
    """A write was applied. `sent` is the time at which it was sent."""

    lease: Lease
    sent: float


class Refused(Struct, frozen=True):
    """A write failed because the row had changed."""


class Unanswered(Struct, frozen=True):
    """The store did not answer, so the result of the read or write is unknown."""


class Rewound(Struct, frozen=True):
    """The store went back in time, and this era began."""

    era: int


class Woken(Struct, frozen=True):
    """The time of the last `Wake` has come."""


class Leave(Struct, frozen=True):
    """Release the session. The node holds no seats any more."""


Input = Begin | About | Looked | Written | Refused | Unanswered | Rewound | Woken | Leave

# -- effects ------------------------------------------------------------------------------


class Look(Struct, frozen=True):
    """Read the row."""


class Write(Struct, frozen=True):
    lease: Lease


class Wake(Struct, frozen=True):
    """Step `Woken` at this time of the node's monotonic clock."""

    at: float


class Began(Struct, frozen=True):
    """A session began with the write that was sent at `sent`."""

    epoch: int
    sent: float


class Renewed(Struct, frozen=True):
    """The session was renewed. `again` is True if it had been unconfirmed (see `Doubted`)."""

    sent: float
    again: bool


class Doubted(Struct, frozen=True):
    """The session is unconfirmed: keep all seats, but start no new turn."""


class Ended(Struct, frozen=True):
    """The session has ended: drop everything held under it, without settling or writing."""

    reason: str


class Taken(Struct, frozen=True):
    """Another running process uses this node id, so no session can be acquired."""

    lease: Lease


class Left(Struct, frozen=True):
    """The session is over: it was released, or the store could not be reached in time."""


Effect = Look | Write | Wake | Began | Renewed | Doubted | Ended | Taken | Left


class SessionMachine:
    """The session state machine of one process.

    `owner` identifies this process, and `seal` its data folder, if it has one. A row with the same
    seal belongs to a predecessor that is certainly dead, and is taken over without a wait.

    The session is valid until `valid_until`. New turns may start only until `start_until`.
    """

    def __init__(self, node: str, owner: str, timing: Timing, *, seal: str = "") -> None:
        self.state = State.OUT
        self.epoch = 0
        self.valid_until = float("-inf")
        self.start_until = float("-inf")
        self.doubted = False
        self._resource = NODE + node
        self._node = node
        self._owner = owner
        self._seal = seal
        self._timing = timing
        self._about: dict[str, str] = {}
        self._lease: Lease | None = None
        # The revision of another process's row, and when it was first read.
        self._seen: tuple[int, float] | None = None
        self._busy = False  # a `Look` or `Write` is outstanding
        self._next = float("inf")  # when the next one is due
        self._tries_until = float("-inf")  # when a leaving node gives up releasing the row
        self._stale_about = False  # the row does not have the latest `about` yet
        self._leaving = False
        self._effects: list[Effect] = []

    def step(self, given: Input, now: float) -> list[Effect]:
        """Apply one input and return its effects. `now` is monotonic time in seconds."""
        if self.state is State.LEFT:
            return []
        self._expire(now)
        match given:
            case Begin(about=about):
                self._set_about(about)
                self._next = min(self._next, now)
            case About(about=about):
                self._set_about(about)
            case Looked(lease=lease):
                self._busy = False
                self._on_row_read(lease, now)
            case Written(lease=lease, sent=sent):
                self._busy = False
                self._on_written(lease, sent, now)
            case Refused():
                self._busy = False
                if not self._leaving or self.state in (State.HELD, State.LEAVING):
                    self._read_row()
            case Unanswered():
                self._busy = False
                self._next = now + AGAIN_S
            case Rewound(era=era):
                if self.state is State.HELD and self._predates(era):
                    self._end(REWOUND, now)
            case Leave():
                self._leaving = True
            case Woken():
                pass
        self._advance(now)
        effects = self._effects
        self._effects = []
        return effects

    # -- store replies --------------------------------------------------------------------

    def _set_about(self, about: dict[str, str]) -> None:
        self._about = dict(about)
        self._stale_about = True

    def _on_row_read(self, lease: Lease | None, now: float) -> None:
        """Decide from the stored row whether this process may take the session.

        It takes a row that is free or its own at once. It takes another process's row once that has
        stayed unchanged for long enough. If that row changes, its process is alive: see `Taken`.
        """
        if self.state in (State.HELD, State.LEAVING):
            self._compare(lease, now)
        elif self._leaving:
            pass
        elif lease is None or lease.released or lease.owner == self._owner or self._dead(lease):
            self._take(lease)
        elif self._seen is None or self._seen[0] != lease.revision:
            # A new revision proves a renewal only within an era: a new era changes all revisions.
            if self._seen is not None and era_of(self._seen[0]) == era_of(lease.revision):
                self._do(Taken(lease))
            self._seen = (lease.revision, now)
            self._next = now + AGAIN_S
        elif now - self._seen[1] >= patience_s(lease.about, self._timing.ttl_s):
            self._take(lease)
        else:
            self._next = now + AGAIN_S

    def _compare(self, lease: Lease | None, now: float) -> None:
        """Check the row after a refused write.

        The conflict may be with an earlier write of this session whose reply was lost. Then only
        the row's revision is adopted, and the validity is not extended. A row of a later era ends
        the session, because the leases of the node's seats have gone back in time too.
        """
        if self.state is State.HELD and lease and self._predates(era_of(lease.revision)):
            self._end(REWOUND, now)
            return
        ours = (
            lease is not None
            and not lease.released
            and lease.owner == self._owner
            and lease.epoch == self.epoch
        )
        if ours:
            self._lease = lease
            self._next = now
        elif self.state is State.HELD:
            self._end(LOST, now)
        else:
            self._left()

    def _predates(self, era: int) -> bool:
        """Whether this session's row was last written before the era began."""
        return self._lease is not None and era_of(self._lease.revision) < era

    def _dead(self, lease: Lease) -> bool:
        return bool(self._seal) and lease.about.get("seal") == self._seal

    def _take(self, lease: Lease | None) -> None:
        epoch = max(lease.epoch if lease else 0, self.epoch) + 1
        self.state = State.TAKING
        self._stale_about = False
        self._write(
            Lease(
                resource=self._resource,
                owner=self._owner,
                node=self._node,
                epoch=epoch,
                session=epoch,
                about=self._row_about(),
                revision=lease.revision if lease else 0,
            )
        )

    def _on_written(self, lease: Lease, sent: float, now: float) -> None:
        if self.state is State.LEAVING:
            self._left()
        elif self.state is State.TAKING:
            self._on_taken(lease, sent, now)
        elif self.state is State.HELD and lease.epoch == self.epoch:
            self._lease = lease
            self._extend(sent)
            again = self.doubted
            self.doubted = now >= self.start_until
            if not self.doubted:
                self._do(Renewed(sent, again))

    def _on_taken(self, lease: Lease, sent: float, now: float) -> None:
        if now >= sent + self._timing.valid_s:  # already expired: acquire again with a new epoch
            self.state = State.OUT
            self._next = now
            return
        self.state = State.HELD
        self.epoch = lease.epoch
        self._lease = lease
        self._extend(sent)
        if not self._leaving:
            self._do(Began(lease.epoch, sent))

    def _extend(self, sent: float) -> None:
        self.valid_until = max(self.valid_until, sent + self._timing.valid_s)
        self.start_until = max(self.start_until, sent + self._timing.confirm_s)
        self._next = sent + self._timing.renew_s

    # -- time -----------------------------------------------------------------------------

    def _expire(self, now: float) -> None:
        if self.state is State.LEAVING and now >= self._tries_until:
            self._left()
        if self.state is not State.HELD:
            return
        if now >= self.valid_until:
            self._end(LAPSED, now)
        elif now >= self.start_until and not self.doubted:
            self.doubted = True
            self._do(Doubted())

    def _end(self, reason: str, now: float) -> None:
        self.state = State.OUT
        self.doubted = False
        self.valid_until = self.start_until = float("-inf")
        self._lease = None
        self._seen = None
        self._next = now
        self._do(Ended(reason))

    def _advance(self, now: float) -> None:
        """Start the read or write that is due, unless one is outstanding, and set the timer."""
        if self.state is State.LEFT:
            return
        if not self._busy:
            if self._leaving:
                self._leave(now)
            elif self.state is State.HELD and (now >= self._next or self._stale_about):
                assert self._lease is not None
                self._stale_about = False
                self._write(replace(self._lease, about=self._row_about()))
            elif self.state is not State.HELD and now >= self._next:
                self.state = State.OUT
                self._read_row()
        if self.state is not State.LEFT:
            self._do(Wake(self._next_deadline()))

    def _next_deadline(self) -> float:
        """Return the next time at which something must be done without an input."""
        times = [] if self._busy else [self._next]
        if self.state is State.HELD:
            times.append(self.valid_until if self.doubted else self.start_until)
        elif self.state is State.LEAVING:
            times.append(self._tries_until)
        return min(times, default=float("inf"))

    def _leave(self, now: float) -> None:
        """Release the session. It is invalid from the moment the write is sent, because other nodes
        may acquire its seats before the reply arrives."""
        if self.state is State.HELD:
            self._tries_until = self.valid_until
            self._next = now
            self.state = State.LEAVING
            self.doubted = False
            self.valid_until = self.start_until = float("-inf")
        if self.state is not State.LEAVING:
            self._left()
        elif now >= self._next:
            assert self._lease is not None
            self._write(replace(self._lease, released=True))

    def _left(self) -> None:
        self.state = State.LEFT
        self.valid_until = self.start_until = float("-inf")
        self._do(Left())

    # -- helpers --------------------------------------------------------------------------

    def _row_about(self) -> dict[str, str]:
        seal = {"seal": self._seal} if self._seal else {}
        return {**self._about, **seal, TTL: repr(float(self._timing.ttl_s))}

    def _read_row(self) -> None:
        self._busy = True
        self._do(Look())

    def _write(self, lease: Lease) -> None:
        self._busy = True
        self._do(Write(lease))

    def _do(self, effect: Effect) -> None:
        self._effects.append(effect)
