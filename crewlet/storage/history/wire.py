"""The messages with which one node reads the event stores of the other nodes.

Times are microseconds since 1970.
"""

from typing import Final, Literal

from msgspec import Raw, Struct, field

from crewlet.events.phases import Spend
from crewlet.storage.event_store.rows import (
    KEEP_DAYS,
    Bucket,
    ConversationSubtotal,
    EventRow,
    Filter,
    Gap,
    Key,
    StoredEvent,
    Sum,
    Tally,
)
from crewlet.storage.history.answers import Reason

VERSION: Final = 1
"""Raise it when a question changes its meaning. A node answers only its own version."""

MAX_REPLY_BYTES: Final = 1024 * 1024

MAX_EVENT_REPLY_BYTES: Final = 7 * 1024 * 1024
"""The limit for a reply with one event, whose payload cannot be paged."""

SECOND: Final = 1_000_000
KEPT: Final = KEEP_DAYS * 86400 * SECOND

NO_BODY: Final = Raw(b"null")

type Name = Literal[
    "rows",
    "details",
    "events",
    "trace",
    "counts",
    "turn_starts",
    "facts",
    "turn",
    "conversations",
    "spend",
    "deliveries",
    "find",
]


class Versioned(Struct, frozen=True):
    """The one field that all versions of a question and a reply share."""

    version: int


class Question(Struct, frozen=True, kw_only=True):
    """What the asker wants from one node's event store.

    - `name` is the kind of read, which decides which of the other fields are used.
    - `instant` is the asker's time, and `days` is how far before it the read reaches.
    - `before` and `limit` select a batch of rows, the newest first.
    - `ids` name what is asked for, such as events, turns or conversations.
    - `step_s` is the width of one bucket of a histogram.
    """

    version: int = VERSION
    name: Name
    instant: int
    asker: str = ""
    filter: Filter = field(default_factory=Filter)
    before: Key | None = None
    limit: int = 1
    ids: tuple[str, ...] = ()
    step_s: int = 1
    days: int = KEEP_DAYS

    @property
    def floor(self) -> int:
        """The earliest time that the read covers."""
        return self.instant - self.days * 86400 * SECOND


class TurnFact(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a turn's summary needs from one event: a start, an end, or a phase's spend."""

    kind: Literal["start", "end", "spend"]
    key: Key
    turn: str
    seat: str = ""
    conversation: str = ""
    trace_id: str = ""
    node: str = ""
    attempt: int = 0
    resumed: bool = False
    woken_by: str = ""
    woken_as: str = ""
    work_item: str = ""
    outcome: str = ""
    failed: bool = False
    reason: str = ""
    spend: Spend | None = None


class ChatTitle(Struct, frozen=True, array_like=True):
    """The start of the latest message that one node has of the chat `key`, sent `at` that time."""

    key: str
    at: int
    text: str
    erased: bool


class Reply(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One node's reply. Only the fields that fit the question are filled.

    - `code` and `error` say why the node has no answer, if it has none.
    - `stop` is the key down to which the node has returned everything. It is None if the node has
      nothing older.
    - `covered` counts the leading `ids` of the question that the node has answered.
    - `omitted` counts what it has left out.
    """

    version: int
    code: Reason = ""
    error: str = ""
    rows: tuple[EventRow, ...] = ()
    events: tuple[StoredEvent, ...] = ()
    keys: tuple[Key, ...] = ()
    buckets: tuple[Bucket, ...] = ()
    facts: tuple[TurnFact, ...] = ()
    conversations: tuple[ConversationSubtotal, ...] = ()
    titles: tuple[ChatTitle, ...] = ()
    sums: tuple[Sum, ...] = ()
    tallies: tuple[Tally, ...] = ()
    kinds: tuple[str, ...] = ()
    turn_ids: tuple[str, ...] = ()
    event_ids: tuple[str, ...] = ()
    stop: Key | None = None
    covered: int = 0
    omitted: int = 0
    gaps: tuple[Gap, ...] = ()
