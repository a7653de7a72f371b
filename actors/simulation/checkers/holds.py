"""Checks that a held or quiesced seat fetches nothing (S19 in docs/internals/simulation.md)."""

from typing import Final

from actors.simulation.checkers.checker import Checker, Fail, Rules, who
from actors.simulation.history import Record

RECALL_S: Final = 0.5
"""Without faults, a fetch that was outstanding when the hold began ends within this time."""

SETTLE_S: Final = 5.0
"""After a fault has ended, an outstanding fetch ends within this time."""


class HeldSeats(Checker):
    """Checks only holds that the seat's owner has confirmed, and only while it keeps the seat."""

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        # By seat and kind of hold: the process that confirmed the hold, and when.
        self._held: dict[str, dict[str, tuple[str, float]]] = {}
        # By node: when its last fault ends. The key "" stands for faults of all nodes.
        self._troubled: dict[str, float] = {}

    def on_hold(self, record: Record) -> None:
        self._held.setdefault(record.seat, {})[record.code] = who(record), record.t

    def on_lift(self, record: Record) -> None:
        self._held.get(record.seat, {}).pop(record.code, None)

    def on_grant(self, record: Record) -> None:
        self._held.pop(record.seat, None)

    def on_release(self, record: Record) -> None:
        self._held.pop(record.seat, None)

    def on_fault(self, record: Record) -> None:
        """A fault may delay the end of a fetch; `sent` is the fault's length."""
        until = record.t + record.sent
        self._troubled[record.node] = max(until, self._troubled.get(record.node, 0.0))

    def on_deliver(self, record: Record) -> None:
        for owner, since in self._held.get(record.seat, {}).values():
            faults_end = max(self._troubled.get(record.node, 0.0), self._troubled.get("", 0.0))
            deadline = max(since + RECALL_S, faults_end + SETTLE_S if faults_end else 0.0)
            if owner == who(record) and record.t > deadline:
                self.fail(
                    "S19", f"{record.msg} was handed to {record.seat}, held since {since:.3f}"
                )
