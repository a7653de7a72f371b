"""The history of a run: one ordered list of what took effect at the broker and in the nodes.

Checkers read each record as it is written. Two runs are the same if their digests are equal.
"""

import hashlib
from collections import deque
from collections.abc import Callable
from typing import Any, Final

import msgspec
from msgspec import Struct

KEPT_RECORDS: Final = 400
"""Number of records that are kept for the report of a violation."""

LOST: Final = "lost"
"""Code of a `purge` that the broker confirmed and did not carry out."""

REQUEUED: Final = "requeued"
"""Code of an `inherit` whose message is at the head of the mailbox."""

FREE: Final = "free"
"""Code of a `defer` or a `returned` whose delivery is not counted."""

CHAT: Final = "chat"
"""Code of a `queued` chat message. A seat that runs several turns at once keeps one for chats."""

NEW_CONSUMER: Final = "new_consumer"
"""Code of a `note`: a consumer has just started, and so has none of the messages that were `queued`
before."""

BACKLOG: Final = "backlog"
"""Code of a `drill`: `msg` was sent behind the backlog of another conversation."""

ATTEMPTS_LOST: Final = "attempts_lost"
"""Code of a `note`: a write of delivery counts was lost, or was replaced by an older one."""


class Record(Struct, array_like=True):
    """One event. `KINDS` says which fields each `kind` uses."""

    t: float  # virtual time in seconds
    kind: str
    node: str = ""
    inc: int = 0  # the incarnation of the node's process
    seat: str = ""
    fence: int = 0
    key: str = ""  # usually the conversation
    msg: str = ""  # the message's id
    seq: int = 0  # the message's position in its mailbox
    dc: int = 0  # usually the delivery count
    pos: int = 0
    sent: float = 0.0
    code: str = ""


KINDS: Final = {
    "pub_req": "a publisher began to publish `msg` of conversation `key` to `seat`",
    "pub_ack": "the broker stored it at `seq`; code `dup` if it was stored already",
    "ensure": "the seat's mailboxes were ensured; code `again` if they existed, `pos` messages",
    "pub_none": "the seat has no mailbox, and the publish was refused",
    "reclaim": "a new owner opened the inbox, which holds `pos` messages",
    "inherit": "it read that `seq` had `dc` deliveries; code `requeued`, or `retry` in `sent` s",
    "deliver": "the owner fetched `msg` at `seq` for the `dc`-th time; `pos` numbers the fetch",
    "got": "the same delivery; `pos` is the newest position announced when the fetch began",
    "queued": "a consumer that looks ahead has `seq` of `key` in batch `pos`; `sent` is its time",
    "ranked": "it learned that `key` has a head start of `sent` seconds",
    "chosen": "it chose `seq` as message number `pos` of a turn of `key`",
    "returned": "it gave `seq` the verdict `code`",
    "skipping": "from now on its fetches leave out the conversations in `key`, separated by spaces",
    "rested": "it starts no further turn until a message arrives or a turn ends",
    "begin": "the owner is about to start a turn with `seq`; from now on the delivery counts",
    "turn_start": "a turn with `pos` messages of `key` began; `sent`: when the ledger was read",
    "turn_letter": "one of these messages; `sent` is its timestamp, `code` its mailbox's seat",
    "turn_end": "the turn ended with the outcome `code`",
    "skip": "the message needs no turn, because the ledger has it",
    "complete_ok": "the ledger recorded `msg` as completed, under `fence`",
    "complete_rejected": "the ledger refused the completion, because the fence is old",
    "complete_dup": "the ledger refused the completion, because it has one",
    "ack": "the owner settled the message as done",
    "nak": "the owner will retry the message in `sent` seconds",
    "defer": "the owner requeued the message at the head; `pos` numbers the settlement",
    "dlq": "the broker stored the message as a dead letter",
    "purge": "the broker deleted `seq`; code `lost` if it only confirmed the request",
    "purge_undone": "a broker that was killed stores `seq` again",
    "recorded": "a write of attempts that was `sent` then reached the broker",
    "session": "the node wrote its session: `dc` is the epoch, `sent` when the write was sent",
    "confirmed": "the node got the reply to the write of its session that was `sent` then",
    "session_over": "a node's session was ended; `code` says by whom: `self` or `peer`",
    "grant": "`seat` was taken: `fence` is the row's revision, `dc` its epoch, `pos` the session",
    "release": "the lease of `seat` was released",
    "wiped": "all leases were deleted",
    "hold": "the node confirmed a hold on `seat`; `code` is `hold` or `quiesce`",
    "lift": "the hold was lifted",
    "detach": "the node released the inbox, which holds `pos` messages",
    "delete": "the inbox was deleted with `pos` messages",
    "command": "`msg` was stored in the seat's control mailbox",
    "obeyed": "the seat handled that command",
    "task_sent": "a node began to store the task `msg`, due at `sent`; it expires after `pos` s",
    "task_cancel": "a caller began to cancel it; code `confirmed` when a node has done so",
    "task_offered": "the desk's dispatch got it, at `sent` on the node's clock",
    "task_start": "the turn `key` began with it; `sent` is the latest time of any clock",
    "task_result": "the ledger stored its outcome `code`, with the answer or reason `key`",
    "task_status": "a caller read that result",
    "finished": "the completion of a desk's turn `key` passed the fence; code `dup` if too late",
    "reflected": "`reflect` has handled the turn `key`",
    "fault": "the fault `code` was injected into `node`, or into all nodes",
    "calm": "the faults have ended",
    "drill": "the drill `code` begins",
    "over": "the run has ended, and the final state is checked",
    "note": "another event, named by `code`",
}

Listener = Callable[[Record], None]


class History:
    """Passes each record to its listeners, and keeps the latest records and a running hash.

    `now` returns the world's time, with which records are stamped.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._hash = hashlib.sha256()
        self._encode = msgspec.json.Encoder().encode
        self._listeners: list[Listener] = []
        self._by_kind: dict[str, list[Listener]] = {}
        self.last: deque[Record] = deque(maxlen=KEPT_RECORDS)
        self.count = 0

    def hear(self, listener: Listener, kinds: tuple[str, ...]) -> None:
        """Call `listener` with each record of those kinds, in the order of registration."""
        for kind in kinds:
            self._by_kind.setdefault(kind, []).append(listener)

    def hear_all(self, listener: Listener) -> None:
        """Call `listener` with every record, after those that asked for its kind."""
        self._listeners.append(listener)

    def add(self, kind: str, **fields: object) -> None:
        """Record an event at the current time."""
        self.put(Record(self._now(), kind, **fields))  # type: ignore[arg-type]

    def put(self, record: Record) -> None:
        line = self._encode(record)
        self._hash.update(line)
        self.count += 1
        self.last.append(record)
        for listener in self._by_kind.get(record.kind, ()):
            listener(record)
        for listener in self._listeners:
            listener(record)

    @property
    def digest(self) -> str:
        """Hash of all records so far."""
        return self._hash.hexdigest()


def named(record: Record) -> dict[str, Any]:
    """The record's non-empty fields by name; always includes `t` and `kind`."""
    fields = {name: getattr(record, name) for name in Record.__struct_fields__}
    return {name: value for name, value in fields.items() if value or name == "t"}


def format_record(record: Record) -> str:
    """Format a record as one line: time, kind and the non-empty fields."""
    words = [
        f"{name}={value:g}" if isinstance(value, float) else f"{name}={value}"
        for name, value in named(record).items()
        if name not in ("t", "kind")
    ]
    return f"{record.t:10.3f} {record.kind:<17} {' '.join(words)}"
