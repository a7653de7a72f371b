"""Checks which turn a consumer starts next, if it has fetched more messages than it can run.

- S5: a turn starts only if a slot is free and its conversation has no other turn.
- S11: a delivery goes uncounted exactly if it was chosen for no turn.
- S17: the oldest conversation that may start goes first, counting head starts.
- L5: no later batch passes a conversation that is due, and no slot stays unused.
- L6: a failed conversation does not run again before those that waited for it.

Turns that were chosen in order may start in any order, because their reads of the ledger race.
So this checker reads the choices themselves, which `actors.simulation.choices` records.
"""

from msgspec import Struct, field

from actors.simulation.checkers.checker import Checker, Fail, Rules, who
from actors.simulation.history import CHAT, FREE, NEW_CONSUMER, Record


class _Inbox(Struct):
    """One consumer's messages, as their `queued` records by position.

    In such a record, `key` is the conversation, `pos` the batch and `sent` the timestamp.
    """

    waiting: dict[int, Record] = field(default_factory=dict)
    running: dict[int, Record] = field(default_factory=dict)
    failed: set[int] = field(default_factory=set)
    head_starts: dict[str, float] = field(default_factory=dict)

    def may_start(self, message: Record, at_once: int) -> bool:
        """Whether the message's conversation is idle and a slot is free for it.

        With several slots, one is kept for chats.
        """
        busy = {one.key for one in self.running.values()}
        work = {one.key for one in (*self.running.values(), message) if one.code != CHAT}
        return message.key not in busy and len(busy) < at_once and len(work) <= max(1, at_once - 1)

    def due(self, at_once: int) -> Record | None:
        """Return the oldest message of the conversation that must start next, or None.

        Conversations are queued by batch and then by age. Each is ranked by the latest timestamp up
        to its position in that queue, minus its head start.
        """
        oldest: dict[tuple[int, str], Record] = {}
        for one in sorted(self.waiting.values(), key=lambda one: (one.pos, one.sent)):
            oldest.setdefault((one.pos, one.key), one)
        queue = list(oldest.values())
        ranks = [
            (max(one.sent for one in queue[: n + 1]) - self.head_starts.get(first.key, 0.0), n)
            for n, first in enumerate(queue)
            if self.may_start(first, at_once)
        ]
        return queue[min(ranks)[1]] if ranks else None


class Choices(Checker):
    """Compares each choice with the conversation that is due, and reports the rule it breaks."""

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._inboxes: dict[tuple[str, str], _Inbox] = {}

    def _inbox(self, record: Record) -> _Inbox:
        return self._inboxes.setdefault((who(record), record.seat), _Inbox())

    def on_note(self, record: Record) -> None:
        if record.code == NEW_CONSUMER:
            self._inboxes.pop((who(record), record.seat), None)

    def on_queued(self, record: Record) -> None:
        self._inbox(record).waiting[record.seq] = record

    def on_ranked(self, record: Record) -> None:
        self._inbox(record).head_starts[record.key] = record.sent

    def on_chosen(self, record: Record) -> None:
        inbox = self._inbox(record)
        if record.pos == 0:  # a turn has a record for each message; check only its first
            self._check_choice(inbox, inbox.waiting[record.seq])
        inbox.running[record.seq] = inbox.waiting.pop(record.seq)

    def _check_choice(self, inbox: _Inbox, chosen: Record) -> None:
        due = inbox.due(self.rules.at_once)
        if due is None or not inbox.may_start(chosen, self.rules.at_once):
            self.fail("S5", f"{chosen.key} starts although it has a turn, or no slot")
        elif due.key == chosen.key:
            return
        elif due.pos >= chosen.pos:
            self.fail("S17", f"{chosen.key} starts before {due.key}, which counts as older")
        elif chosen.seq in inbox.failed:
            self.fail("L6", f"{chosen.key} failed and begins again, before {due.key}")
        else:
            self.fail("L5", f"{chosen.key} passes {due.key}, which was fetched earlier")

    def on_rested(self, record: Record) -> None:
        """The consumer has started all that it will, so no conversation may still be due."""
        if (due := self._inbox(record).due(self.rules.at_once)) is not None:
            self.fail("L5", f"{due.key} waits although it has a free slot")

    def on_returned(self, record: Record) -> None:
        """A message is settled. The code FREE means that its delivery is not counted."""
        inbox = self._inbox(record)
        only_waited = inbox.waiting.pop(record.seq, None) is not None
        inbox.running.pop(record.seq, None)
        if only_waited != (record.code == FREE):
            what = "only waited" if only_waited else "was chosen"
            self.fail("S11", f"{record.seat} {record.seq} {what}, and its verdict is {record.code}")
        if record.code == "retry":
            inbox.failed.add(record.seq)
