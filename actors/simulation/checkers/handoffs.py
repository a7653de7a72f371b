"""Checks what a hand-off does to a running turn, and where the seat goes.

- S28: a seat is released only after its turn has ended. A turn is cancelled ("cut") only if its
  node's session has ended, or a drain has timed out.
- S29: a turn has stopped before its seat is granted again. A paused node stops it when it resumes.
- L9: a moved seat goes to the node that was named last, and stays there.
- L10: a node that leaves ends its session in time.

Each method `on_KIND` gets the history's records of that kind.
"""

from typing import Final

from msgspec import Struct, field

from actors.simulation.checkers.checker import Checker, Fail, Rules, who
from actors.simulation.history import Record

REACTS_S: Final = 0.1
"""A process that resumes after a pause has acted on its timers within this time."""

NEVER: Final = float("-inf")


class _Process(Struct):
    """What the checker knows of one process.

    `turns` maps the seat, fence and name of each running turn to whether its seat has been granted
    again meanwhile. `confirmed` is when the last renewal that got a reply was sent.
    """

    turns: dict[tuple[str, int, str], bool] = field(default_factory=dict)
    confirmed: float = NEVER
    leaving: float = float("inf")  # when its drain began
    paused: bool = False
    resumed: float = NEVER


class Handoffs(Checker):
    """Checks that no seat changes hands during a turn, and that no turn is cut without need.

    A user's handler may cancel itself or be slow to stop, so most of this is checked only if the
    turns are `scripted`.
    """

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._processes: dict[str, _Process] = {}
        self._calm = False  # the random faults have ended
        self._wiped = NEVER
        self._unknown_until = NEVER  # until then, a node may not know that the leases were deleted
        self._grants: dict[str, Record] = {}
        self._moves: dict[str, str] = {}  # by seat: the node to which a drill has moved it
        self._stopping: dict[str, None] = {}  # nodes that must still end their session

    def is_running(self, seat: str) -> bool:
        """Whether a living process runs a turn of the seat."""
        return any(turn[0] == seat for one in self._processes.values() for turn in one.turns)

    def _process(self, record: Record) -> _Process:
        return self._processes.setdefault(who(record), _Process())

    # -- sessions and processes -----------------------------------------------------------

    def on_confirmed(self, record: Record) -> None:
        self._process(record).confirmed = record.sent

    def on_wiped(self, record: Record) -> None:
        self._wiped = record.t
        if not self._calm:
            self._unknown_until = record.t + 2 * self.rules.ttl_s

    def on_calm(self, record: Record) -> None:
        self._calm = True

    def on_fault(self, record: Record) -> None:
        match record.code:
            case "crash" | "left":
                self._processes.pop(who(record), None)
            case "leave":
                self._process(record).leaving = record.t
            case "pause":
                self._process(record).paused = True
            case "resume":
                self._process(record).paused = False
                self._process(record).resumed = record.t

    def _is_excused(self, process: _Process, now: float) -> bool:
        """Whether the process cannot be blamed now: it is paused, or the leases were just wiped."""
        asleep = process.paused or now < process.resumed + REACTS_S
        return asleep or now < self._unknown_until

    # -- turns ----------------------------------------------------------------------------

    def on_turn_start(self, record: Record) -> None:
        self._process(record).turns[record.seat, record.fence, self.turn_name(record)] = False

    def on_turn_end(self, record: Record) -> None:
        process = self._process(record)
        turn = record.seat, record.fence, self.turn_name(record)
        was_granted_again = process.turns.pop(turn, False)
        if not self.rules.scripted or self._is_excused(process, record.t):
            return
        if was_granted_again:
            self.fail("S29", f"{who(record)} went on with a turn of {record.seat} after a pause")
        elif record.code == "cut" and not self._may_cut(process, record.t):
            self.fail("S28", f"{who(record)} cut a turn of {record.seat} under a valid session")

    def _may_cut(self, process: _Process, now: float) -> bool:
        """Whether the session has lapsed or was deleted, or the time of a drain has run out."""
        lapsed = now >= process.confirmed + self.rules.valid_s * (1 - 2 * self.rules.drift)
        return lapsed or now < self._wiped + self.rules.ttl_s or self._has_drained(process, now)

    def _has_drained(self, process: _Process, now: float) -> bool:
        return now >= process.leaving + self.rules.drain_s * (1 - 2 * self.rules.drift)

    def on_release(self, record: Record) -> None:
        """Fail if the seat is released during its turn, unless the drain's time has run out."""
        process = self._process(record)
        grant = record.seat, self._grants.get(record.seat, record).fence
        running = any((seat, fence) == grant for seat, fence, _ in process.turns)
        if running and not self._has_drained(process, record.t):
            self.fail("S28", f"{who(record)} released {record.seat} during its turn")

    def on_grant(self, record: Record) -> None:
        """Fail if the seat has a running turn. If that is excused, check the turn at its end."""
        for name, process in self._processes.items():
            for turn in [turn for turn in process.turns if turn[0] == record.seat]:
                if self.rules.scripted and not self._is_excused(process, record.t):
                    self.fail("S29", f"{who(record)} took {record.seat} during a turn of {name}")
                process.turns[turn] = record.t >= self._unknown_until
        self._grants[record.seat] = record
        if (target := self._moves.get(record.seat, record.node)) != record.node:
            self.fail("L9", f"{record.seat} was moved to {target}, and {who(record)} took it")

    # -- drills ---------------------------------------------------------------------------

    def on_session_over(self, record: Record) -> None:
        if record.code == "self":
            self._stopping.pop(record.node, None)

    def on_drill(self, record: Record) -> None:
        """`move` names a seat and its target `node`, and `stop` a node that leaves. Both must
        have happened by the next `due`. A moved seat stays until the fleet is `balanced`."""
        match record.code:
            case "move":
                self._moves[record.seat] = record.node
            case "stop":
                self._stopping[record.node] = None
            case "balanced":
                self._moves.clear()
            case "due":
                for seat, target in self._moves.items():
                    if self._grants.get(seat, record).node != target:
                        self.fail("L9", f"{seat} was moved to {target}, and has not arrived")
                for node in self._stopping:
                    self.fail("L10", f"{node} was stopped, and has not ended its session in time")
