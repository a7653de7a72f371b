"""Answers a question from this node's event store.

A reply has a size limit. `fitting` counts the leading entries that fit, and `lightened` shrinks a
list of events until it fits. Each successful reply also lists the `gaps`: the periods for which the
store may lack events.
"""

import asyncio
from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final

import msgspec
import structlog
from msgspec.structs import replace

from crewlet.broker.queue.decode import CHAT
from crewlet.errors import CrewletError
from crewlet.events import types
from crewlet.events.redaction import ERASED
from crewlet.storage.event_store.rows import (
    MAX_ROWS,
    ConversationSubtotal,
    EventRow,
    Filter,
    Key,
    NoEventStore,
    StoredEvent,
    Tally,
    micros,
    moment,
)
from crewlet.storage.history import spend, turns
from crewlet.storage.history.cuts import fitting, lightened, size
from crewlet.storage.history.merge import merge_pages, without_middle
from crewlet.storage.history.wire import (
    MAX_EVENT_REPLY_BYTES,
    MAX_REPLY_BYTES,
    NO_BODY,
    VERSION,
    ChatTitle,
    Question,
    Reply,
    TurnFact,
    Versioned,
)

if TYPE_CHECKING:
    from crewlet.storage.event_store.store import EventStore

MAX_GAPS: Final = 50

ENVELOPE_BYTES: Final = 32 * 1024
"""The part of a reply that is reserved for its gaps and small fields."""

MAX_SUMMING_S: Final = 0.5
"""After this time, a node sums no further conversations; they go to the next page."""

TITLE_CHARS: Final = 100

KEYS_AT_ONCE: Final = 100
"""Bodies that are read together. A page stops reading them when it is full."""

log = structlog.get_logger(__name__)


class LocalHistory:
    """Turns a `Question` into a `Reply` of at most `max_bytes`, plus its envelope.

    A question called `rows` is answered by the method `_rows`, and so on. A page that does not fit
    is cut, and its `stop` says where the next one goes on. A `TurnFact` is a turn's start, its end
    or an amount that it spent (see turns.py).
    """

    def __init__(
        self,
        store: EventStore,
        monotonic: Callable[[], float],
        max_bytes: int = MAX_REPLY_BYTES - ENVELOPE_BYTES,
    ) -> None:
        self._store = store
        self._monotonic = monotonic
        self._max_bytes = max_bytes

    async def serve(self, body: bytes) -> bytes:
        """Answer another node. A refusal is a reply too, so that the asker does not wait."""
        try:
            if msgspec.json.decode(body, type=Versioned).version != VERSION:
                return msgspec.json.encode(Reply(version=VERSION, code="version"))
            question = msgspec.json.decode(body, type=Question)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            return msgspec.json.encode(_failed(f"it refused the question: {error}"))
        reply = await self.answer(question)
        encoded = msgspec.json.encode(reply)
        one_event = question.name in ("events", "details") and len(reply.events) == 1
        if len(encoded) > (
            MAX_EVENT_REPLY_BYTES + ENVELOPE_BYTES if one_event else MAX_REPLY_BYTES
        ):
            return msgspec.json.encode(_failed("its reply is too large; ask for less"))
        return encoded

    async def answer(self, question: Question) -> Reply:
        """Read the store. A failure becomes the reply's `code` and `error`."""
        try:
            reply: Reply = await getattr(self, f"_{question.name}")(question)
        except NoEventStore as error:
            return Reply(version=VERSION, code="no_event_store", error=str(error))
        except CrewletError as error:
            return _failed(f"its read failed: {error}")
        except Exception as error:
            log.exception("history_read_failed", question=question.name)
            return _failed(f"its read failed with {type(error).__name__}; see its log")
        gaps = sorted(self._store.health().gaps, key=lambda gap: gap.since)
        if len(gaps) > MAX_GAPS:  # the oldest are joined, so that none is forgotten
            until = max(gap.until for gap in gaps[:-MAX_GAPS])
            gaps[:-MAX_GAPS] = [replace(gaps[0], until=until)]
        return replace(reply, gaps=tuple(gaps))

    async def _page(self, question: Question) -> tuple[list[EventRow], Key | None]:
        rest = (question.before, question.limit, question.floor)
        pages = await asyncio.gather(
            *(self._store.page(each, *rest) for each in _by_type(question.filter))
        )
        return merge_pages(pages, lambda row: row.key, question.limit)

    async def _rows(self, question: Question) -> Reply:
        rows, stop = await self._page(question)
        if (count := fitting(rows, self._max_bytes)) < len(rows):
            rows, stop = rows[:count], rows[count - 1].key
        return Reply(version=VERSION, rows=tuple(rows), stop=stop)

    async def _details(self, question: Question) -> Reply:
        rows, stop = await self._page(question)
        events: list[StoredEvent] = []
        for at in range(0, len(rows), KEYS_AT_ONCE):
            events += await self._store.bodies([row.key for row in rows[at : at + KEYS_AT_ONCE]])
            if (count := fitting(events, self._max_bytes)) < len(events):
                events, stop = events[:count], events[count - 1].row.key
                break
        return Reply(version=VERSION, events=tuple(map(_sendable, events)), stop=stop)

    async def _events(self, question: Question) -> Reply:
        found = [await self._store.event(id, question.floor) for id in question.ids]
        events = [_sendable(event) for event in found if event is not None]
        kept = lightened(events, self._max_bytes) if len(question.ids) > 1 else events
        return Reply(version=VERSION, events=tuple(kept))

    async def _trace(self, question: Question) -> Reply:
        events, omitted = await self._store.trace(question.ids[0], question.floor)
        kept = lightened(events, self._max_bytes)
        return Reply(version=VERSION, events=tuple(kept), omitted=omitted + len(events) - len(kept))

    async def _counts(self, question: Question) -> Reply:
        counts = await asyncio.gather(
            *(self._store.counts(each, question.step_s) for each in _by_type(question.filter))
        )
        return Reply(version=VERSION, buckets=tuple(bucket for part in counts for bucket in part))

    async def _turn_starts(self, question: Question) -> Reply:
        keys, stop = await self._store.turn_starts(
            question.filter, question.before, question.limit, question.floor
        )
        if (count := fitting(keys, self._max_bytes)) < len(keys):
            keys, stop = keys[:count], keys[count - 1]
        return Reply(version=VERSION, keys=tuple(keys), stop=stop)

    async def _facts_of(self, ids: Sequence[str], floor: int) -> list[TurnFact]:
        return turns.facts_of(await self._store.turn_events(ids, floor)) if ids else []

    async def _facts(self, question: Question) -> Reply:
        found = turns.by_turn(await self._facts_of(question.ids, question.floor))
        facts_by_turn = [found.get(id, []) for id in question.ids]
        covered = fitting(facts_by_turn, self._max_bytes)
        facts = tuple(fact for turn_facts in facts_by_turn[:covered] for fact in turn_facts)
        return Reply(version=VERSION, facts=facts, covered=covered)

    async def _turn(self, question: Question) -> Reply:
        events = await self._store.turn_events(question.ids, question.floor)
        facts = tuple(turns.facts_of(events))
        kept = lightened(without_middle(events, MAX_ROWS), self._max_bytes - size(facts))
        omitted = len(events) - len(kept)
        return Reply(version=VERSION, facts=facts, events=tuple(kept), omitted=omitted)

    async def _conversations(self, question: Question) -> Reply:
        """Sum as many of the conversations in `ids` as the time and size limits allow."""
        parts: list[tuple[ConversationSubtotal | None, ChatTitle | None]] = []
        until = self._monotonic() + MAX_SUMMING_S
        for key in question.ids:
            wanted = replace(question.filter, conversation=key)
            subtotal = await self._store.conversation(wanted, question.floor)
            parts.append((subtotal, await self._title(wanted, question.floor)))
            if self._monotonic() > until:
                break
        covered = fitting(parts, self._max_bytes)
        subtotals = tuple(subtotal for subtotal, _ in parts[:covered] if subtotal)
        titles = tuple(title for _, title in parts[:covered] if title)
        return Reply(version=VERSION, conversations=subtotals, titles=titles, covered=covered)

    async def _title(self, wanted: Filter, floor: int) -> ChatTitle | None:
        """Return a chat's title: the start of its latest message in this node's store.

        This node may have that message even if it ran no turn of the chat, because the node that
        accepts a message stores it.
        """
        if not wanted.conversation.startswith(CHAT):
            return None
        sent = Filter(seat=wanted.seat, conversation=wanted.conversation, type=types.TASK_ASSIGNED)
        rows, _ = await self._store.page(sent, None, 1, floor)
        for stored in await self._store.bodies([row.key for row in rows]):
            if (event := turns.opened(stored)) is not None:
                text = event.value("text", str, "").strip()[:TITLE_CHARS]
                at = stored.row.key.microseconds
                return ChatTitle(wanted.conversation, at, text, ERASED in event.body)
        return None

    async def _spend(self, question: Question) -> Reply:
        wanted = question.filter
        since = wanted.since or moment(question.floor)
        sums = await self._store.spend(since, wanted.until or moment(question.instant), wanted.seat)
        if size(sums) <= self._max_bytes:
            return Reply(version=VERSION, sums=tuple(sums))
        sums = spend.ranked(sums)
        count = fitting(sums, self._max_bytes)
        kept = tuple(spend.capped(sums, count))
        return Reply(version=VERSION, sums=kept, omitted=len(sums) - count)

    async def _deliveries(self, question: Question) -> Reply:
        """Count the deliveries of a period.

        For a source in `ids` that had none, look further back for the time of its last one.
        """
        wanted = question.filter
        assert wanted.since is not None and wanted.until is not None
        tallies = await self._store.deliveries(micros(wanted.since), micros(wanted.until))
        for source in sorted({*question.ids} - {one.source for one in tallies if one.last}):
            earlier = Filter(source=source, type=types.INBOUND_DELIVERY, until=wanted.until)
            rows, _ = await self._store.page(earlier, None, 1, question.floor)
            tallies += [Tally(source, "quiet", last=row.key.microseconds) for row in rows]
        return Reply(version=VERSION, tallies=tuple(tallies))

    async def _find(self, question: Question) -> Reply:
        """Say what kinds of thing have this id. If none has, return the ids that begin with it."""
        id = question.ids[0]
        kinds = []
        for kind, wanted in (
            ("turn", Filter(turn=id)),
            ("trace", Filter(trace=id)),
            ("conversation", Filter(conversation=id)),
            ("seat", Filter(seat=id)),
        ):
            rows, _ = await self._store.page(wanted, None, 1, question.floor)
            kinds += [kind] if rows else []
        if not kinds and await self._store.event(id, question.floor):
            kinds.append("event")
        turn_ids, event_ids = ((), ()) if kinds else await self._store.ids_from(id, question.floor)
        return Reply(version=VERSION, kinds=tuple(kinds), turn_ids=turn_ids, event_ids=event_ids)


def _failed(error: str) -> Reply:
    return Reply(version=VERSION, code="read_failed", error=error[:500])


def _sendable(event: StoredEvent) -> StoredEvent:
    """Return the event, without its body if that is too large for a reply."""
    return event if size(event) <= MAX_EVENT_REPLY_BYTES else StoredEvent(event.row, NO_BODY)


def _by_type(wanted: Filter) -> list[Filter]:
    """Expand a pattern of types, because the store's index needs an exact type."""
    if not set(wanted.type) & set("*?["):
        return [wanted]
    if not wanted.type.strip("*"):
        return [replace(wanted, type="")]
    names = (name for name in types.published_types() if fnmatchcase(name, wanted.type))
    return [replace(wanted, type=name) for name in names]
