"""A settled message stays settled, whatever the broker brings back: S27."""

from actors.simulation.checkers.checker import Checker, Fail, Rules, who
from actors.simulation.history import Record


class StaysSettled(Checker):
    """Checks that the seat's owner never fetches a message whose settlement is final.

    An ack is final once its owner has written the record of attempts after it. A dead letter is
    final at its purge. What a former owner does is ignored.
    """

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._owner: dict[str, str] = {}
        self._acked: dict[str, dict[int, float]] = {}
        self._dead: dict[str, set[int]] = {}
        self._final: set[tuple[str, int]] = set()

    def _is_owner(self, record: Record) -> bool:
        return self._owner.get(record.seat) == who(record)

    def on_grant(self, record: Record) -> None:
        self._owner[record.seat] = who(record)
        self.on_reclaim(record)

    def on_reclaim(self, record: Record) -> None:
        self._acked[record.seat] = {}
        self._dead[record.seat] = set()

    def on_ack(self, record: Record) -> None:
        if self._is_owner(record):
            self._acked[record.seat][record.seq] = record.t

    def on_dlq(self, record: Record) -> None:
        if self._is_owner(record):
            self._dead[record.seat].add(record.seq)

    def on_recorded(self, record: Record) -> None:
        acked = self._acked[record.seat] if self._is_owner(record) else {}
        for seq in [seq for seq, t in acked.items() if t < record.sent]:
            del acked[seq]
            self._final.add((record.seat, seq))

    def on_purge(self, record: Record) -> None:
        if self._is_owner(record) and record.seq in self._dead[record.seat]:
            self._final.add((record.seat, record.seq))

    def on_deliver(self, record: Record) -> None:
        if self._is_owner(record) and (record.seat, record.seq) in self._final:
            self.fail("S27", f"{who(record)} fetched {record.msg}, which was settled for good")
