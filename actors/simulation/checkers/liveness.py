"""Checks what must happen after the faults have ended.

- L1: messages in flight on a killed node are delivered again within a TTL and a second.
- L2: a released seat runs a turn on another node within `Rules.graceful_s`.
- L3: an idle owner fetches a waiting message within `Rules.fetch_s`.
- L4: at the end, no message is left in the mailbox of a seat that is not on hold.
- L7: a short loss of the broker's leader moves no seat.
- L8: a seat fetches within `Rules.lift_s` after its hold is lifted.

The drills (a lost leader, a lifted hold, a node that leaves, a kill) run one after the other, and
each sets a deadline here. Each method `on_KIND` gets the history's records of that kind.
"""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from actors.simulation.checkers.checker import Audit, Checker, Fail, Rules, who
from actors.simulation.history import LOST, REQUEUED, Record

SLACK_S: Final = 0.5
"""Added to each deadline for network latency and the interval of `tick`."""


class ExpectedEvent(Struct):
    """An event that has to happen by `until`."""

    invariant: str
    until: float
    text: str


class _Holder(Struct):
    """The process that was granted a seat last.

    `not_before` has, by position, the time before which it need not fetch a message: the end of a
    retry's backoff, or infinity for a settled one. After a deferral it may rest until its next
    fetch.
    """

    process: str
    in_flight: set[int] = field(default_factory=set)
    not_before: dict[int, float] = field(default_factory=dict)
    holds: set[str] = field(default_factory=set)
    deferred: bool = False
    idle_since: float | None = None


class Liveness(Checker):
    """Checks that messages are fetched in time, and that none is left at the end.

    `excuses` are the settled messages whose purge the broker has lost or undone. They may stay
    until the next purge or the next owner.
    """

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self.calm: float | None = None  # when the faults ended
        self.excuses: set[tuple[str, int]] = set()
        self.graceful: list[float] = []  # seconds from a release to the next turn
        self.takeovers: list[float] = []  # seconds from a kill to the next delivery
        self._lost_purges = 0
        self._awaited: dict[tuple[str, str], ExpectedEvent] = {}
        self._holders: dict[str, _Holder] = {}
        self._waiting: dict[str, set[int]] = {}
        # By seat, in the drill `leave`: when it was released, and infinity before that.
        self._released_at: dict[str, float] = {}
        self._stored_at: dict[tuple[str, str], float] = {}  # by seat and message id
        self._steady = False  # during the drill of a lost leader, when no seat may move

    def in_flight(self, seat: str) -> bool:
        """Whether the seat's holder has fetched a message that has no verdict yet."""
        return seat in self._holders and bool(self._holders[seat].in_flight)

    def _holder(self, record: Record) -> _Holder:
        """Return the seat's holder, or a throwaway one if the record is a former holder's."""
        holder = self._holders.get(record.seat)
        return holder if holder and holder.process == who(record) else _Holder("")

    # -- holders --------------------------------------------------------------------------

    def on_calm(self, record: Record) -> None:
        self.calm = record.t

    def on_grant(self, record: Record) -> None:
        before = self._holders.get(record.seat)
        self._holders[record.seat] = _Holder(who(record))
        if self._steady and before is not None and before.process != who(record):
            text = f"{record.seat} moved from {before.process} to {who(record)}: a lost leader"
            self.fail("L7", text)

    def on_release(self, record: Record) -> None:
        self._holder(record).holds.add("released")
        if record.seat in self._released_at:
            self._released_at[record.seat] = record.t

    def on_hold(self, record: Record) -> None:
        self._holder(record).holds.add(record.code)

    def on_lift(self, record: Record) -> None:
        self._holder(record).holds.discard(record.code)

    # -- messages -------------------------------------------------------------------------

    def on_pub_ack(self, record: Record) -> None:
        if not record.code:  # it is no duplicate
            self._waiting.setdefault(record.seat, set()).add(record.seq)
        if self.calm is not None:
            self._stored_at.setdefault((record.seat, record.msg), record.t)

    def on_inherit(self, record: Record) -> None:
        if record.code != REQUEUED:
            backoff_s = record.sent
            self._holder(record).not_before[record.seq] = record.t + backoff_s

    def on_deliver(self, record: Record) -> None:
        holder = self._holder(record)
        holder.in_flight.add(record.seq)
        holder.not_before.pop(record.seq, None)
        holder.deferred = False
        holder.idle_since = None
        if holder.process:
            self.excuses.discard((record.seat, record.seq))
        self._happened("first delivery", record)
        self._happened("lifted", record)

    def on_ack(self, record: Record) -> None:
        self._note_verdict(record, float("inf"))

    on_dlq = on_ack

    def on_nak(self, record: Record) -> None:
        backoff_s = record.sent
        self._note_verdict(record, record.t + backoff_s)

    def on_defer(self, record: Record) -> None:
        self._note_verdict(record, record.t)

    def _note_verdict(self, record: Record, until: float) -> None:
        """Take the message out of flight. It need not be fetched again before `until`."""
        holder = self._holder(record)
        holder.in_flight.discard(record.seq)
        holder.not_before[record.seq] = until

    def on_turn_end(self, record: Record) -> None:
        self._holder(record).deferred = record.code == "defer"

    def on_purge(self, record: Record) -> None:
        self._waiting.get(record.seat, set()).discard(record.seq)
        if record.code == LOST:
            self.excuses.add((record.seat, record.seq))
            self._lost_purges += 1
        else:
            self.excuses.discard((record.seat, record.seq))

    def on_purge_undone(self, record: Record) -> None:
        self.excuses.add((record.seat, record.seq))

    def on_turn_letter(self, record: Record) -> None:
        """Times the first turn after a release, if its message was waiting by then."""
        released = self._released_at.get(record.seat)
        if released is None or released > record.t:
            return
        del self._released_at[record.seat]
        took_s = record.t - released
        if self._stored_at.get((record.seat, record.msg), 0.0) > released:
            return
        self.graceful.append(took_s)
        if took_s > self.rules.graceful_s + SLACK_S:
            self.fail("L2", f"{record.seat} ran a turn {took_s:.3f} s after its release")

    # -- drills ---------------------------------------------------------------------------

    def on_drill(self, record: Record) -> None:
        """Set the deadline, or note the state, for one step of a drill.

        - `crash`: the seat's holder was killed with messages in flight.
        - `leave`: the seat's holder leaves while it has messages.
        - `hold`: the seat is held, until `unhold`, or until `lift` if a message waits.
        - `leader_loss`, `leader_back`: the start and end of an outage that is shorter than a lease.
        """
        holder = self._holders.get(record.seat) or _Holder("")
        match record.code:
            case "crash":
                until = record.t + self.rules.ttl_s + 1.0 + SLACK_S
                self._await("first delivery", "L1", record, until)
            case "hold":
                holder.holds.add("drill")
            case "unhold":
                holder.holds.discard("drill")
            case "lift":
                holder.holds.discard("drill")
                until = record.t + self.rules.lift_s + SLACK_S
                self._await("lifted", "L8", record, until)
            case "leave":
                self._released_at[record.seat] = float("inf")
            case "leader_loss" | "leader_back":
                self._steady = record.code == "leader_loss"

    def _await(self, what: str, invariant: str, record: Record, until: float) -> None:
        text = f"{record.seat}: no delivery within {until - record.t:.1f} s of the {record.code}"
        self._awaited[what, record.seat] = ExpectedEvent(invariant, until, text)

    def _happened(self, what: str, record: Record) -> None:
        awaited = self._awaited.pop((what, record.seat), None)
        if awaited is None:
            return
        if awaited.invariant == "L1":
            self.takeovers.append(record.t - awaited.until + self.rules.ttl_s + 1.0 + SLACK_S)
        if record.t > awaited.until:
            self.fail(awaited.invariant, awaited.text)

    # -- deadlines ------------------------------------------------------------------------

    def tick(self, now: float, alive: Mapping[str, bool]) -> None:
        """Check the deadlines; called twice a second. `alive` says which processes run."""
        for key, awaited in list(self._awaited.items()):
            if now > awaited.until:
                del self._awaited[key]
                self.fail(awaited.invariant, awaited.text)
        has_recovered = self.calm is not None and now >= self.calm + self.rules.lost_s
        for seat, holder in self._holders.items():
            checked = has_recovered and not self._steady and alive.get(holder.process)
            seq = self._first_neglected(seat, holder, now) if checked else None
            if seq is None:
                holder.idle_since = None
            elif holder.idle_since is None:
                holder.idle_since = now
            elif now - holder.idle_since > self.rules.fetch_s:
                holder.idle_since = float("inf")
                self.fail("L3", f"{seat} {seq} waits although {holder.process} is idle")

    def _first_neglected(self, seat: str, holder: _Holder, now: float) -> int | None:
        """The first message that the holder should fetch now, if it has nothing else to do."""
        if holder.in_flight or holder.holds or holder.deferred:
            return None
        waiting = self._waiting.get(seat, ())
        return min((n for n in waiting if holder.not_before.get(n, 0.0) <= now), default=None)

    # -- the end --------------------------------------------------------------------------

    def end(self, audit: Audit) -> None:
        for one in audit.retained:
            if one.seat not in audit.braked and (one.seat, one.seq) not in self.excuses:
                self.fail("L4", f"{one.seat} {one.seq} still waits at the end")

    def figures(self) -> Mapping[str, float]:
        """The longest time from a release to the successor's turn and from a kill to the next
        delivery, in seconds, and the number of messages whose purge was lost."""
        measured = {"graceful": self.graceful, "takeover": self.takeovers}
        figures = {name: max(times) for name, times in measured.items() if times}
        return {**figures, "excused": float(self._lost_purges)}
