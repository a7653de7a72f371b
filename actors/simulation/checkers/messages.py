"""Checks what becomes of a message and of its mailbox.

- S6: a stored message is completed, still stored, a dead letter, or deleted with its mailbox.
- S7: a message is settled only if it is completed or a dead letter, and is not fetched after that.
- S8: a publish is refused if and only if the seat has no mailbox.
- S9: a message is completed once.
- S10: a message that the ledger of completions has gets no further turn.
- S15: a message keeps its position (`seq`).
- S20: ensuring or releasing a mailbox keeps its messages.
- S25: only settled messages are purged.

Each method `on_KIND` gets the history's records of that kind.
"""

from msgspec import Struct

from actors.simulation.checkers.checker import CORRUPT, Audit, Checker, Fail, Rules, who
from actors.simulation.history import LOST, Record


class Message(Struct):
    """One message at its position. Times are None until the event happens: `worked` is the
    completion, `settled` the last ack or dead letter, `gone` the purge."""

    msg: str
    worked: float | None = None
    dead: float | None = None
    settled: float | None = None
    gone: float | None = None


class Messages(Checker):
    """Every confirmed publish is in exactly one place, and only settled messages are removed."""

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._at: dict[tuple[str, int], Message] = {}  # by seat and position
        self._seq: dict[tuple[str, str], int] = {}  # by seat and message id
        self._mailboxes: dict[str, None] = {}
        self._destroyed: dict[tuple[str, int], None] = {}
        # These three are by process and seat.
        self._ledger_read_at: dict[tuple[str, str], float] = {}
        self._opened: dict[tuple[str, str], float] = {}
        self._acked: dict[tuple[str, str], set[int]] = {}
        self._counts: dict[str, int] = {}  # how many messages each mailbox should have
        self._broker_restarted_at = -1.0

    # -- mailboxes ------------------------------------------------------------------------

    def on_ensure(self, record: Record) -> None:
        """Ensuring a mailbox keeps its messages."""
        self._mailboxes[record.seat] = None
        self._check_count(record, "was ensured")

    def on_detach(self, record: Record) -> None:
        """Releasing a mailbox keeps its messages."""
        self._check_count(record, f"was released by {who(record)}")

    def on_delete(self, record: Record) -> None:
        self._check_count(record, "was deleted")
        self._counts.pop(record.seat, None)
        self._mailboxes.pop(record.seat, None)
        for seat, seq in [address for address in self._at if address[0] == record.seat]:
            del self._at[seat, seq]
            self._destroyed[seat, seq] = None

    def _check_count(self, record: Record, how: str) -> None:
        known = self._counts.get(record.seat, 0)
        found = record.pos
        if found != known:
            self.fail("S20", f"{record.seat} {how}, and holds {found} messages, not {known}")

    # -- published ------------------------------------------------------------------------

    def on_pub_ack(self, record: Record) -> None:
        if record.seat not in self._mailboxes:
            self.fail("S8", f"{record.msg} was accepted for {record.seat}, which has no mailbox")
            return
        if (record.seat, record.seq) not in self._at:
            self._register(record)

    def on_pub_none(self, record: Record) -> None:
        if record.seat in self._mailboxes:
            self.fail("S8", f"{record.seat} has a mailbox, and {record.msg} was refused")

    # -- handed out -----------------------------------------------------------------------

    def on_reclaim(self, record: Record) -> None:
        """A new owner has opened the mailbox."""
        self._opened[who(record), record.seat] = record.t
        self._acked.pop((who(record), record.seat), None)

    def on_deliver(self, record: Record) -> None:
        message = self._message(record)
        if message.msg != record.msg:
            self.fail("S15", f"{record.seat} {record.seq} is {record.msg}, and was {message.msg}")
        owner = who(record), record.seat
        if record.seq in self._acked.get(owner, ()):
            self.fail("S7", f"{who(record)} fetched {record.msg} after it had settled it")
        elif message.gone is not None and message.gone < self._opened.get(owner, record.t):
            self.fail("S7", f"{who(record)} fetched {record.msg}, which was purged before")

    def _message(self, record: Record) -> Message:
        """Return the record's message. Register it if it is stored but not confirmed yet."""
        address = record.seat, record.seq
        if address not in self._at:
            self._register(record)
        return self._at[address]

    def _register(self, record: Record) -> None:
        """Register a stored message, and fail if its id was stored before.

        One exception is allowed: a restarted broker forgets the ids of purged messages, so such a
        message may be stored again. The ledger still has it.
        """
        name = record.seat, record.msg
        message = self._at[record.seat, record.seq] = Message(record.msg)
        self._counts[record.seat] = self._counts.get(record.seat, 0) + 1
        known = self._seq.get(name)
        before = None if known is None else self._at.get((record.seat, known))
        if before is not None:
            message.worked = before.worked
            if before.gone is None or before.gone > self._broker_restarted_at:
                self.fail("S15", f"{record.msg} of {record.seat} is at {known} and {record.seq}")
        self._seq[name] = record.seq

    def on_fault(self, record: Record) -> None:
        if record.code == "broker_back":
            self._broker_restarted_at = record.t

    # -- worked ---------------------------------------------------------------------------

    def on_turn_start(self, record: Record) -> None:
        self._ledger_read_at[who(record), record.seat] = record.sent

    def on_turn_letter(self, record: Record) -> None:
        """Fail if a message of a turn was completed before that turn read the ledger.

        If that read timed out (code `unread`), the node could not know.
        """
        message = self._at.get((record.seat, record.seq))
        if message is None:
            return
        read_at = self._ledger_read_at.get((who(record), record.seat), 0.0)
        if message.worked is not None and message.worked < read_at and record.code != "unread":
            self.fail("S10", f"{who(record)} works {record.msg}, which the ledger had")

    def on_complete_ok(self, record: Record) -> None:
        message = self._by_id(record)
        if message is None:
            self.fail("S6", f"{record.msg} was completed and never published")
        elif message.worked is not None:
            self.fail("S9", f"{record.msg} was completed twice, first at {message.worked:.3f}")
        else:
            message.worked = record.t

    def on_ack(self, record: Record) -> None:
        message = self._message(record)
        if message.worked is None and message.dead is None and not record.msg.startswith(CORRUPT):
            self.fail("S7", f"{who(record)} settled {record.msg} before it was completed")
        message.settled = record.t
        self._acked.setdefault((who(record), record.seat), set()).add(record.seq)

    def on_dlq(self, record: Record) -> None:
        message = self._message(record)
        message.dead = message.settled = record.t

    def on_purge(self, record: Record) -> None:
        message = self._message(record)
        if message.settled is None:
            self.fail("S25", f"{who(record)} purged {message.msg}, which was not settled")
        if record.code != LOST:
            self._counts[record.seat] -= 1
            message.gone = record.t

    def on_purge_undone(self, record: Record) -> None:
        self._counts[record.seat] += 1
        self._message(record).gone = None

    def _by_id(self, record: Record) -> Message | None:
        seq = self._seq.get((record.seat, record.msg))
        return None if seq is None else self._at.get((record.seat, seq))

    # -- the end --------------------------------------------------------------------------

    def end(self, audit: Audit) -> None:
        retained = {(one.seat, one.seq): one for one in audit.retained}
        for (seat, seq), message in self._at.items():
            left = retained.get((seat, seq))
            if left is None and message.gone is None:
                self.fail("S6", f"{message.msg} of {seat} is lost")
            elif left is not None and message.gone is not None:
                self.fail("S6", f"{message.msg} of {seat} was removed and is still there")
            died = message.dead is not None and audit.dead_letters is not None
            if died and (seat, message.msg) not in (audit.dead_letters or ()):
                self.fail("S6", f"{message.msg} of {seat} has no dead letter")
        for address in retained:
            if address not in self._at and address not in self._destroyed:
                self.fail("S6", f"{address[0]} holds {address[1]}, which was never published")
