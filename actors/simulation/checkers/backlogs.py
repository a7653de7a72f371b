"""One conversation's backlog keeps its order, fills no memory and hides no other.

- S34: an owner fetches the new messages of a conversation in their order.
- S35: a consumer has at most MOST_WAITING waiting messages of one conversation.
- L13: behind a backlog, another conversation that has a free slot starts within MOST_TURNS turns.
"""

from collections import Counter
from typing import Final

from msgspec import Struct, field

from actors.delivery import MAX_BATCH
from actors.simulation.checkers.checker import CORRUPT, Checker, Fail, Rules, who
from actors.simulation.history import BACKLOG, NEW_CONSUMER, Record

MOST_WAITING: Final = 2 * MAX_BATCH
"""A conversation's share, and one more fetch."""

MOST_TURNS: Final = 2


class _Owner(Struct):
    """One process's view of one inbox.

    `newest` has the highest position that each conversation was given, and `known` all positions
    that were delivered or inherited. `waiting` has the conversation of each fetched message.
    """

    newest: dict[str, int] = field(default_factory=dict)
    known: set[int] = field(default_factory=set)
    waiting: dict[int, str] = field(default_factory=dict)


class Backlogs(Checker):
    """Checks seats that run several turns at once. Only they skip a conversation."""

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._keys: dict[tuple[str, str], str] = {}
        self._owners: dict[tuple[str, str], _Owner] = {}
        self._turns_before: Counter[tuple[str, str]] = Counter()  # by seat and awaited message

    def _owner(self, record: Record) -> _Owner:
        return self._owners.setdefault((who(record), record.seat), _Owner())

    def on_pub_req(self, record: Record) -> None:
        self._keys[record.seat, record.msg] = record.key

    def on_reclaim(self, record: Record) -> None:
        self._owners.pop((who(record), record.seat), None)

    def on_inherit(self, record: Record) -> None:
        self._owner(record).known.add(record.seq)

    def on_deliver(self, record: Record) -> None:
        if self.rules.at_once == 1 or record.msg.startswith(CORRUPT):
            return
        owner = self._owner(record)
        key = self._keys.get((record.seat, record.msg))
        if key is None or record.seq in owner.known:
            return
        owner.known.add(record.seq)
        if record.seq < owner.newest.get(key, 0):
            self.fail("S34", f"{record.msg} of {key} is fetched after {owner.newest[key]}")
        owner.newest[key] = record.seq

    def on_note(self, record: Record) -> None:
        if record.code == NEW_CONSUMER:
            self._owner(record).waiting.clear()

    def on_queued(self, record: Record) -> None:
        waiting = self._owner(record).waiting
        waiting[record.seq] = record.key
        if len(waiting) > MOST_WAITING and [*waiting.values()].count(record.key) > MOST_WAITING:
            self.fail("S35", f"more than {MOST_WAITING} messages of {record.key} are fetched")

    def on_chosen(self, record: Record) -> None:
        self._owner(record).waiting.pop(record.seq, None)

    on_returned = on_chosen

    def on_drill(self, record: Record) -> None:
        if record.code == BACKLOG:
            self._turns_before[record.seat, record.msg] = 0

    def on_turn_start(self, record: Record) -> None:
        for awaited in [one for one in self._turns_before if one[0] == record.seat]:
            self._turns_before[awaited] += 1
            if record.key == self._keys[awaited]:
                del self._turns_before[awaited]
            elif self._turns_before[awaited] > MOST_TURNS:
                self.fail("L13", f"{awaited[1]} has a free slot, and waits for a third turn")
                del self._turns_before[awaited]
