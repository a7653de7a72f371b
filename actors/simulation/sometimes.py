"""Counts how often the simulation reaches the rare situations that it is meant to test.

A run also passes if its faults never hit anything, for example if no node is ever killed during a
turn. So a campaign (a run of many seeds) reports which of these situations it did not reach.

All kinds of record share a few fields, such as `dc` (usually the delivery count) and `sent`.
`KINDS` in history.py says what they hold for each kind.
"""

from collections.abc import Mapping
from typing import Final

from actors.delivery import MAX_DELIVERIES
from actors.simulation.checkers.checker import who
from actors.simulation.history import LOST, History, Record

NAMES: Final = (
    "completion_fenced",
    "completion_fenced_after_a_stop",
    "completion_there_already",
    "skipped_by_the_ledger",
    "session_lapsed_and_begun_anew",
    "session_ended_by_a_peer",
    "session_ended_by_an_heir",
    "seat_taken_from_the_dead",
    "seat_handed_over",
    "claim_lost",
    "mail_reclaimed",
    "uncounted_after_a_crash",
    "attempts_lost",
    "stale_read",
    "announcements_caught_up",
    "purge_lost",
    "purged_by_a_former_owner",
    "delivered_again",
    "delivered_five_times",
    "last_delivery",
    "dead_letter",
    "deferred",
    "backoff_doubled",
    "several_handed_back_at_once",
    "killed_during_a_turn",
    "killed_between_completion_and_ack",
    "stopped_longer_than_a_ttl",
    "stopped_between_check_and_start",
    "resumed_as_a_zombie",
    "node_cut_off",
    "broker_restarted_with_mail_out",
    "leader_lost_with_turns_running",
    "seat_held_by_an_operator",
    "held_seat_changed_hands",
    "published_twice",
)

MIN_COUNTS: Final = 10
"""How often each has to be seen in 10,000 seeds."""

_TTL_S: Final = 20.0
"""The default lifetime of a node's session. A node that is paused for longer loses its seats."""


class Sometimes:
    """Counts rare events. Each method `on_KIND` gets the history's records of that kind."""

    def __init__(self) -> None:
        self.seen = dict.fromkeys(NAMES, 0)
        self._owner: dict[str, tuple[str, bool]] = {}  # by seat: last holder, has it released
        self._sessions: dict[str, tuple[int, int, bool]] = {}  # by node: `inc`, epoch, is it over
        self._running: dict[str, str] = {}  # by process and seat, joined: the conversation
        self._completed: dict[tuple[str, str], str] = {}  # the process, until it sends the ack
        self._resumed_at: dict[str, float] = {}
        self._paused_at: dict[str, float] = {}
        self._on_hold: dict[str, None] = {}
        self._last_requeue: tuple[str, float] = ("", -1.0)  # the seat and time of the last requeue
        self._in_flight = 0  # deliveries in flight
        self._taken_over: set[str] = set()  # seats that were taken over without a release
        self._delivery_counts: dict[tuple[str, int], int] = {}  # by seat and position

    def listen(self, history: History) -> None:
        for name in dir(self):
            if name.startswith("on_"):
                history.hear(getattr(self, name), (name[3:],))

    def saw(self, name: str) -> None:
        self.seen[name] += 1

    # -- ownership ------------------------------------------------------------------------

    def on_session(self, record: Record) -> None:
        new_epoch = record.dc
        inc, epoch, _over = self._sessions.get(record.node, (record.inc, new_epoch, True))
        if inc == record.inc and epoch != new_epoch:
            self.saw("session_lapsed_and_begun_anew")
        elif epoch != new_epoch and record.code == "heir":
            self.saw("session_ended_by_an_heir")
        self._sessions[record.node] = record.inc, new_epoch, False

    def on_session_over(self, record: Record) -> None:
        if record.code == "peer":
            self.saw("session_ended_by_a_peer")

    def on_grant(self, record: Record) -> None:
        holder, free = self._owner.get(record.seat, ("", True))
        if holder and holder != who(record):
            self.saw("seat_handed_over" if free else "seat_taken_from_the_dead")
            if record.seat in self._on_hold:
                self.saw("held_seat_changed_hands")
        (self._taken_over.discard if free else self._taken_over.add)(record.seat)
        self._on_hold.pop(record.seat, None)
        self._owner[record.seat] = who(record), False

    def on_release(self, record: Record) -> None:
        holder, _ = self._owner.get(record.seat, (who(record), False))
        self._owner[record.seat] = holder, True

    def on_note(self, record: Record) -> None:
        if record.code in self.seen:
            self.saw(record.code)

    # -- turns ----------------------------------------------------------------------------

    def on_turn_start(self, record: Record) -> None:
        self._running[who(record) + record.seat] = record.key
        allowed_at = record.sent
        if self._resumed_at.get(record.node) == allowed_at:
            self.saw("stopped_between_check_and_start")

    def on_turn_end(self, record: Record) -> None:
        self._running.pop(who(record) + record.seat, None)
        if record.code == "defer":
            self.saw("deferred")

    def on_complete_ok(self, record: Record) -> None:
        self._completed[record.seat, record.msg] = who(record)

    def on_complete_rejected(self, record: Record) -> None:
        self.saw("completion_fenced")
        if record.node in self._resumed_at:
            self.saw("completion_fenced_after_a_stop")

    def on_complete_dup(self, record: Record) -> None:
        self.saw("completion_there_already")

    def on_skip(self, record: Record) -> None:
        self.saw("skipped_by_the_ledger")

    # -- mail -----------------------------------------------------------------------------

    def on_pub_ack(self, record: Record) -> None:
        if record.code == "dup":
            self.saw("published_twice")

    def on_deliver(self, record: Record) -> None:
        self._in_flight += 1
        address = record.seat, record.seq
        if record.seat in self._taken_over and self._delivery_counts.get(address) == record.dc:
            self.saw("uncounted_after_a_crash")
        self._delivery_counts[address] = record.dc
        if record.dc > 1:
            self.saw("delivered_again")
        if record.dc == 5:
            self.saw("delivered_five_times")
        elif record.dc == MAX_DELIVERIES:
            self.saw("last_delivery")

    def on_ack(self, record: Record) -> None:
        self._in_flight = max(0, self._in_flight - 1)
        self._completed.pop((record.seat, record.msg), None)

    def on_nak(self, record: Record) -> None:
        self._in_flight = max(0, self._in_flight - 1)
        backoff_s = record.sent
        if backoff_s >= 0.1:
            self.saw("backoff_doubled")

    def on_defer(self, record: Record) -> None:
        self._in_flight = max(0, self._in_flight - 1)
        if self._last_requeue == (record.seat, record.t):
            self.saw("several_handed_back_at_once")
        self._last_requeue = record.seat, record.t

    def on_dlq(self, record: Record) -> None:
        self.saw("dead_letter")

    def on_inherit(self, record: Record) -> None:
        if record.seat in self._taken_over:
            self.saw("mail_reclaimed")

    def on_purge(self, record: Record) -> None:
        if record.code == LOST:
            self.saw("purge_lost")
        elif self._owner.get(record.seat, ("", True))[0] != who(record):
            self.saw("purged_by_a_former_owner")
        self._delivery_counts.pop((record.seat, record.seq), None)

    # -- faults ---------------------------------------------------------------------------

    def on_hold(self, record: Record) -> None:
        self.saw("seat_held_by_an_operator")
        self._on_hold[record.seat] = None

    def on_lift(self, record: Record) -> None:
        self._on_hold.pop(record.seat, None)

    def on_fault(self, record: Record) -> None:
        match record.code:
            case "crash":
                self._on_crash(who(record))
            case "pause":
                self._paused_at[record.node] = record.t
                length_s = record.sent
                if length_s > _TTL_S:
                    self.saw("stopped_longer_than_a_ttl")
            case "resume":
                self._resumed_at[record.node] = record.t
                if any(holder == who(record) for holder, _ in self._owner.values()):
                    return  # it is no zombie: it is still the last holder of a seat
                if record.t - self._paused_at.get(record.node, record.t) > _TTL_S:
                    self.saw("resumed_as_a_zombie")
            case "cut":
                self.saw("node_cut_off")
            case "broker_restart" if self._in_flight:
                self.saw("broker_restarted_with_mail_out")
            case "leader_loss" if self._running:
                self.saw("leader_lost_with_turns_running")

    def _on_crash(self, process: str) -> None:
        killed_turns = [key for key in self._running if key.startswith(process)]
        if killed_turns:
            self.saw("killed_during_a_turn")
        for key in killed_turns:
            del self._running[key]
        if process in self._completed.values():
            self.saw("killed_between_completion_and_ack")
            left = {key: by for key, by in self._completed.items() if by != process}
            self._completed = left


def unseen(seen: Mapping[str, int], seeds: int) -> list[str]:
    """The events that were too rare for a campaign of this many seeds."""
    least = max(1, MIN_COUNTS * seeds // 10_000)
    return [name for name in NAMES if seen.get(name, 0) < least]
