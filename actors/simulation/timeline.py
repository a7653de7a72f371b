"""What led to a violation: a run's faults, and its turns that were cut or repeated."""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

from msgspec import Struct, field

from actors.simulation.fault_plan import KINDS
from actors.simulation.history import History, Record

MOST_LINES: Final = 6
"""Most faults, and most turns, that are shown. The latest are chosen."""

MOST_MESSAGES: Final = 4
"""Most messages that are shown for a turn."""

_CRASHED: Final = "cut by the crash"
_CUT: Final = (_CRASHED, "cut", "fenced")

_Line = tuple[float, str]


class _Turn(Struct):
    """One turn. `messages` maps each message's id to whether an earlier turn had it too."""

    start: Record
    messages: dict[str, bool] = field(default_factory=dict)
    end: str = "still running"


class Faults:
    """Collects the faults that took effect.

    The record `calm` ends the planned faults. Any later fault belongs to a drill, and is marked so.
    """

    def __init__(self) -> None:
        self.lines: list[_Line] = []
        self._in_drills = False

    def listen(self, history: History) -> None:
        history.hear(self._on_record, ("fault", "hold", "calm"))

    def _on_record(self, record: Record) -> None:
        if record.kind == "calm":
            self._in_drills = True
        elif record.code in KINDS:  # the other codes end a fault
            detail = "(drill)" if self._in_drills else record.key
            words = (record.code, record.node, record.seat, detail)
            self.lines.append((record.t, " ".join(filter(None, words))))


class Timeline:
    """Collects the faults and turns of a run in which a seat has one turn at a time."""

    def __init__(self) -> None:
        self.faults = Faults()
        self._turns: list[_Turn] = []
        self._running: dict[tuple[str, str], _Turn] = {}
        self._counts = Counter[str]()

    def listen(self, history: History) -> None:
        self.faults.listen(history)
        history.hear(self._on_record, ("turn_start", "turn_letter", "turn_end", "fault"))

    def _on_record(self, record: Record) -> None:
        node_and_seat = record.node, record.seat
        match record.kind:
            case "turn_start":
                self._running[node_and_seat] = _Turn(record)
                self._turns.append(self._running[node_and_seat])
            case "turn_letter":  # one record for each message of the turn
                self._running[node_and_seat].messages[record.msg] = record.msg in self._counts
                self._counts[record.msg] += 1
            case "turn_end" if node_and_seat in self._running:
                self._running.pop(node_and_seat).end = record.code
            case "fault" if record.code == "crash":
                for node, seat in list(self._running):
                    if node == record.node:
                        self._running.pop((node, seat)).end = _CRASHED

    def named_in(self, text: str) -> set[str]:
        """The messages of turns that a violation's text names."""
        return self._counts.keys() & re.findall(r"[a-z]+-\d+", text)

    def has_cut(self, named: Collection[str]) -> bool:
        """Whether a cut turn had one of these messages, or one that shared a turn with them."""
        return any(turn.end in _CUT for turn in self._turns_with(self._sharing_a_turn(named)))

    def lines(self, named: Collection[str]) -> list[str]:
        """Return the report's lines: the latest faults, and the turns of the `named` messages.

        If none is named, show the messages whose turn was cut or, failing that, those that were
        repeated.
        """
        cut = {msg for turn in self._turns if turn.end in _CUT for msg in turn.messages}
        repeated = {msg for msg, count in self._counts.items() if count > 1}
        wanted = named or cut or repeated
        turns = self._turns_with({*wanted, *(self._sharing_a_turn(wanted) & cut)})
        faults = self.faults.lines
        # If the last turn repeats a message, a fault after its start cannot be the cause.
        if named and any(turns[-1].messages.values()):
            faults = [line for line in faults if line[0] <= turns[-1].start.t]
        shown = [_turn_line(turn, wanted) for turn in turns[-MOST_LINES:]] + faults[-MOST_LINES:]
        hidden = len(turns) + len(self.faults.lines) - len(shown)
        return format_lines(shown) + ([f"  and {hidden} more faults or turns"] if hidden else [])

    def _sharing_a_turn(self, messages: Collection[str]) -> set[str]:
        """Return all messages that shared a turn with one of these, including these."""
        return {msg for turn in self._turns_with(messages) for msg in turn.messages}

    def _turns_with(self, messages: Collection[str]) -> list[_Turn]:
        return [turn for turn in self._turns if turn.messages.keys() & messages]


def format_lines(lines: Sequence[_Line]) -> list[str]:
    """Format faults and turns in the order of their times."""
    return [f"{t:10.3f} {text}" for t, text in sorted(lines, key=lambda line: line[0])]


def _turn_line(turn: _Turn, wanted: Collection[str]) -> _Line:
    shown = sorted(turn.messages, key=lambda msg: msg not in wanted)[:MOST_MESSAGES]
    words = [
        f"{msg} again" if again else msg for msg, again in turn.messages.items() if msg in shown
    ]
    if hidden := len(turn.messages) - len(shown):
        words.append(f"{hidden} more")
    start = turn.start
    return start.t, f"turn of {start.seat} on {start.node} with {', '.join(words)}: {turn.end}"
