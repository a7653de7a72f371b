"""The rows of the event store, the filter that selects them, and what its reads return."""

from datetime import UTC, datetime, timedelta
from typing import Final, Literal

from msgspec import Raw, Struct

from crewlet.errors import CrewletError
from crewlet.events import Event, types
from crewlet.events.bodies import WorkItem
from crewlet.events.phases import Spend

KEEP_DAYS: Final = 30
MAX_ROWS: Final = 500
"""The most rows that one read returns."""

MAX_SUMMARY: Final = 300
NANO: Final = 10**9

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)

SEAT_FIELDS: Final = ("agent_role", "handle", "recipient_handle")
"""The body fields that name an event's seat. The first that is not empty counts."""

type RecordState = Literal["ok", "full", "broken", "unwritable", "absent"]


class NoEventStore(CrewletError):
    """This node has no event store, or cannot read it. That differs from an empty answer."""

    code = "no_event_store"


class NotCommitted(CrewletError):
    """A batch was not written, or only in part. Inserting it again is safe."""

    code = "not_committed"


class ReadTooSlow(CrewletError):
    """A sum could not be finished within the time budget."""

    code = "read_too_slow"


def micros(at: datetime) -> int:
    """Return microseconds since 1970. A time without an offset is UTC."""
    return ((at if at.tzinfo else at.replace(tzinfo=UTC)) - EPOCH) // _MICROSECOND


def moment(microseconds: int) -> datetime:
    """Return the UTC time for microseconds since 1970."""
    return EPOCH + timedelta(microseconds=microseconds)


class Key(Struct, frozen=True, order=True, array_like=True):
    """A position in the history. Keys have the same order in Python and in the store."""

    microseconds: int
    id: str


class EventRow(Struct, frozen=True, kw_only=True, gc=False):
    """An event as listings show it, without its body."""

    id: str
    at: datetime
    type: str
    category: str
    seat: str = ""
    source: str = ""
    actor: str = ""
    trace_id: str = ""
    span_id: str = ""
    parent_span_id: str = ""
    turn_id: str = ""
    conversation: str = ""
    node: str = ""
    failed: bool = False
    summary: str = ""

    @property
    def key(self) -> Key:
        return Key(micros(self.at), self.id)


class StoredEvent(Struct, frozen=True):
    """A row and the event's JSON as it was published; `crewlet.events.decode` reads it."""

    row: EventRow
    body: Raw


class Filter(Struct, frozen=True, kw_only=True):
    """Selects the rows that meet all conditions. `since` is inclusive and `until` exclusive.

    `text` is searched literally in the summary, the type and the conversation, ignoring the case
    of ASCII letters. `failed=False` selects all rows. `feed_only` leaves out `types.NOT_IN_FEED`.
    """

    seat: str = ""
    conversation: str = ""
    turn: str = ""
    trace: str = ""
    type: str = ""
    category: str = ""
    source: str = ""
    node: str = ""
    since: datetime | None = None
    until: datetime | None = None
    text: str = ""
    failed: bool = False
    feed_only: bool = False

    def matches(self, row: EventRow) -> bool:
        """Return whether the store would select this row."""
        pairs = (
            (self.seat, row.seat),
            (self.conversation, row.conversation),
            (self.turn, row.turn_id),
            (self.trace, row.trace_id),
            (self.type, row.type),
            (self.category, row.category),
            (self.source, row.source),
            (self.node, row.node),
        )
        searched = (row.summary, row.type, row.conversation)
        return (
            all(wanted in ("", found) for wanted, found in pairs)
            and (self.since is None or micros(row.at) >= micros(self.since))
            and (self.until is None or micros(row.at) < micros(self.until))
            and not (self.feed_only and row.type in types.NOT_IN_FEED)
            and (row.failed or not self.failed)
            and any(self.text.encode().lower() in text.encode().lower() for text in searched)
        )


class Bucket(Struct, frozen=True):
    """The rows of one step of a histogram. `microseconds`, its start, is a multiple of the step."""

    microseconds: int
    count: int
    failed: int = 0


class Sum(Struct, frozen=True, array_like=True, gc=False):
    """The model requests of one UTC `day` (`2026-12-24`), `seat`, `model` or `work_item`.

    The cost leaves out the `unpriced_rounds`. It is an integer, so that the order of addition is
    free.
    """

    dimension: str
    key: str
    rounds: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cached_tokens: int = 0
    nano_usd: int = 0
    unpriced_rounds: int = 0
    guessed_rounds: int = 0

    def __add__(self, other: Sum) -> Sum:
        """Add the amounts, and keep this dimension and key."""
        return Sum(
            self.dimension,
            self.key,
            self.rounds + other.rounds,
            self.input_tokens + other.input_tokens,
            self.output_tokens + other.output_tokens,
            self.cached_tokens + other.cached_tokens,
            self.nano_usd + other.nano_usd,
            self.unpriced_rounds + other.unpriced_rounds,
            self.guessed_rounds + other.guessed_rounds,
        )


class ConversationSubtotal(Struct, frozen=True, kw_only=True):
    """One node's part of a conversation. `last` is the key of its latest start."""

    key: str
    seats: tuple[str, ...]
    turns: int
    failed: int
    first: int
    last: Key
    last_turn: str
    work_item: str
    spend: Spend


class Tally(Struct, frozen=True, array_like=True):
    """What became of the deliveries of one source. `last` is the time of its latest delivery.

    `woke` and `quiet` count deliveries, `merged` messages, and `dropped` skips with one reason."""

    source: str
    kind: Literal["woke", "quiet", "merged", "dropped"]
    reason: str = ""
    count: int = 0
    last: int = 0


class Gap(Struct, frozen=True):
    """A period from which events may be missing, and why.

    `refill` is `due` or `done` if the broker can bring them back. After that, only events that went
    to mailboxes alone are still missing.
    """

    since: datetime
    until: datetime
    reason: str
    refill: Literal["", "due", "done"] = ""


class RecordHealth(Struct, frozen=True, kw_only=True):
    """The state of a node's event store. `detail` explains a state other than `ok`.

    `full`: writing has stopped to leave the disk to the broker. `broken`: a corrupt file was set
    aside. `unwritable`: a file cannot be opened or written. `dropped` and `written` count events
    since the node started, and `bytes` is the size of the files.
    """

    state: RecordState = "ok"
    dropped: int = 0
    gaps: tuple[Gap, ...] = ()
    bytes: int = 0
    written: int = 0
    waiting: int = 0
    detail: str = ""


class _Handle(Struct):
    handle: str = ""


class _Conversation(Struct):
    conversation_identity: str = ""


class _Turn(Struct):
    """The part of the `turn` in a `turn_completed` that its row needs."""

    turn_id: str = ""
    seat: _Handle | None = None
    conversation: _Conversation | None = None


def row_of(event: Event) -> EventRow | None:
    """Return the row of an event, or None if the event is not stored."""
    kind = types.of(event.type)
    if kind.category is None or (kind.stored_with and kind.stored_with not in event.body):
        return None
    seat = next(filter(None, (event.value(name, str, "") for name in SEAT_FIELDS)), "")
    turn_id = event.value("turn_id", str, "")
    conversation = event.value("conversation_key", str, "") or event.extra(
        "conversation_identity", str, ""
    )
    conversation = conversation or _inherited_conversation(event)
    if event.type == types.TURN_COMPLETED and "turn" in event.body:
        turn = event.value("turn", _Turn, _Turn())
        seat = (turn.seat or _Handle()).handle
        turn_id = turn.turn_id
        conversation = (turn.conversation or _Conversation()).conversation_identity
    return EventRow(
        id=event.id,
        at=event.timestamp,
        type=event.type,
        category=kind.category,
        seat=seat,
        source=event.source,
        actor=event.actor,
        trace_id=event.trace.trace_id,
        span_id=event.trace.span_id,
        parent_span_id=event.trace.parent_span_id,
        turn_id=turn_id,
        conversation=conversation,
        node=event.node,
        failed=kind.is_failure(event),
        summary=summary_of(event, seat),
    )


def _inherited_conversation(event: Event) -> str:
    """Return the conversation of the work item that a turn has inherited, or ''.

    A turn inherits the item if a colleague's question or answer began it (`asked_by`), or the end
    of a long run (`resume`). Its events are then listed in that item's conversation.
    """
    if "work_item_basis" not in event.body:
        return ""
    item = event.value("work_item", WorkItem, None)
    is_inherited = event.value("work_item_basis", str, "") in ("asked_by", "resume")
    return f"{item.backend}:{item.id}" if item and is_inherited else ""


def summary_of(event: Event, seat: str) -> str:
    """Return the summary on one line. It quotes the start of a message, so a search finds that."""
    text = types.of(event.type).describe(event, seat)
    line = " ".join(text[: 2 * MAX_SUMMARY].split())
    return line if len(line) <= MAX_SUMMARY else line[: MAX_SUMMARY - 1] + "…"
