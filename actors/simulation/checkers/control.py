"""The control mailbox never waits for the inbox (S21).

Commands that start, end or answer a long run arrive while the inbox may be held or busy for any
length of time.
"""

from typing import Final

from actors.simulation.checkers.checker import Audit, Checker, Fail, Rules
from actors.simulation.history import Record

COMMAND_DEADLINE_S: Final = 1.0
"""Deadline for a command on a healthy node."""

SETTLE_S: Final = 30.0
"""After a fault of the node or the broker, a seat may need this long to fetch again."""


class Control(Checker):
    """Checks that each command is handled within COMMAND_DEADLINE_S.

    That time starts once the command is stored, its seat has an owner, and no fault is recent.
    """

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._waiting: dict[tuple[str, str], float] = {}
        self._granted: dict[str, float] = {}
        self._troubled: dict[str, float] = {}

    def on_command(self, record: Record) -> None:
        self._waiting[record.seat, record.msg] = record.t

    def on_grant(self, record: Record) -> None:
        self._granted[record.seat] = record.t

    def on_fault(self, record: Record) -> None:
        """`sent` is the fault's length. A record without a node concerns all nodes."""
        until = record.t + record.sent + SETTLE_S
        self._troubled[record.node] = max(until, self._troubled.get(record.node, 0.0))

    def on_obeyed(self, record: Record) -> None:
        stored = self._waiting.pop((record.seat, record.msg), None)
        if stored is None:  # a repeated delivery
            return
        healthy_since = max(self._troubled.get(record.node, 0.0), self._troubled.get("", 0.0))
        since = max(stored, self._granted.get(record.seat, 0.0), healthy_since)
        if record.t > since + COMMAND_DEADLINE_S:
            waited = record.t - since
            self.fail("S21", f"{record.msg} waited {waited:.3f} s in {record.seat}'s control")

    def end(self, audit: Audit) -> None:
        for seat, msg in self._waiting:
            self.fail("S21", f"{msg} was never handled by {seat}")
