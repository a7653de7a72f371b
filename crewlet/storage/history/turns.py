"""Sums events up into turns and conversations, whichever nodes recorded them.

Each node reduces the relevant events to *marks*: a turn's start, its end, or an amount spent. The
node that asks merges the marks of all nodes. A *share* is one node's sums for one conversation.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Final

from msgspec.structs import replace

from crewlet.errors import CorruptEvent
from crewlet.events import Event, decode, types
from crewlet.events.bodies import WorkItem
from crewlet.events.phases import Spend, total
from crewlet.storage.event_store.rows import (
    ConversationShare,
    Filter,
    Key,
    StoredEvent,
    micros,
    moment,
)
from crewlet.storage.history.answers import ConversationRow, TurnRow
from crewlet.storage.history.wire import SECOND, ChatTitle, Mark

RUNNING: Final = "running"
INTERRUPTED: Final = "interrupted"
MAX_TEXT: Final = 300

_MARKED: Final = (
    types.AGENT_TURN_STARTED,
    types.AGENT_TURN_COMPLETED,
    types.AGENT_PHASE_COMPLETED,
    types.AUXILIARY_SPEND,
)


def opened(stored: StoredEvent) -> Event | None:
    """Decode a stored event. None if its body was cut or is damaged."""
    try:
        return decode(bytes(stored.body))
    except CorruptEvent:
        return None


def marks_of(events: Iterable[StoredEvent]) -> list[Mark]:
    """Return a mark for each readable event that starts or ends a turn, or has its spend."""
    marked = ((stored, opened(stored)) for stored in events if stored.row.type in _MARKED)
    return [_mark(stored, event) for stored, event in marked if event is not None]


def _mark(stored: StoredEvent, event: Event) -> Mark:
    row = stored.row
    if row.type not in (types.AGENT_TURN_STARTED, types.AGENT_TURN_COMPLETED):
        spend = event.value("spend", Spend, Spend())
        return Mark(kind="spend", key=row.key, turn=row.turn_id, seat=row.seat, spend=spend)
    item = event.value("work_item", WorkItem, WorkItem(backend="", id=""))
    return Mark(
        kind="start" if row.type == types.AGENT_TURN_STARTED else "end",
        key=row.key,
        turn=row.turn_id,
        seat=row.seat,
        conversation=row.conversation,
        trace_id=row.trace_id,
        node=row.node,
        attempt=event.value("attempt", int, 0),
        resumed=event.value("resumed", bool, False),
        woken_by=event.value("woken_by", str, "")[:MAX_TEXT],
        woken_as=event.value("woken_as", str, "")[:MAX_TEXT],
        work_item=str(item).strip(),
        outcome=event.value("outcome", str, ""),
        failed=row.failed,
        reason=event.value("reason", str, "")[:MAX_TEXT],
    )


def by_turn(marks: Iterable[Mark]) -> dict[str, list[Mark]]:
    """Group marks by turn, oldest first, with each event once."""
    unique = {mark.key: mark for mark in marks}
    turns: dict[str, list[Mark]] = defaultdict(list)
    for key in sorted(unique):
        turns[unique[key].turn].append(unique[key])
    return dict(turns)


def fold_turn(marks: Sequence[Mark], restarts: Mapping[str, int] | None = None) -> TurnRow:
    """Summarise one turn from its marks, oldest first.

    `restarts` says when each node last started after a kill, which leaves turns without an end."""
    starts = [mark for mark in marks if mark.kind == "start"]
    ends = [mark for mark in marks if mark.kind == "end"]
    first = (starts or ends or marks)[0]
    began = marks[0].key.microseconds
    last_start = starts[-1].key.microseconds if starts else began
    # An end counts only if no attempt has started after it.
    end = ends[-1] if ends and ends[-1].key.microseconds >= last_start else None
    was_killed = bool(starts) and last_start < (restarts or {}).get(starts[-1].node, 0)
    spend = total(mark.spend for mark in marks)
    return TurnRow(
        id=first.turn,
        seat=first.seat,
        conversation=first.conversation,
        trace_id=first.trace_id,
        nodes=tuple(dict.fromkeys(mark.node for mark in marks if mark.node)),
        started_at=moment(began),
        ended_at=moment(end.key.microseconds) if end else None,
        duration_s=(end.key.microseconds - began) / SECOND if end else None,
        worked_s=_worked_s(marks),
        attempts=max(1, *(mark.attempt for mark in marks)),
        outcome=end.outcome if end else INTERRUPTED if was_killed else RUNNING,
        failed=end is not None and end.failed,
        reason=end.reason if end else "",
        woken_by=first.woken_by,
        woken_as=first.woken_as,
        work_item=next((mark.work_item for mark in marks if mark.work_item), ""),
        tokens=spend.tokens,
        spend=spend,
    )


def _worked_s(marks: Sequence[Mark]) -> float:
    """Return the seconds from start to end, summed over the attempts that have ended."""
    bounds = (mark for mark in marks if mark.kind != "spend")
    spans = (pair for pair in pairwise(bounds) if (pair[0].kind, pair[1].kind) == ("start", "end"))
    return sum(end.key.microseconds - start.key.microseconds for start, end in spans) / SECOND


def is_from_start(marks: Sequence[Mark]) -> bool:
    """Whether the marks include the turn's first start."""
    return any(mark.kind == "start" and not mark.resumed for mark in marks)


def _selected(marks: Iterable[Mark], wanted: Filter) -> list[Mark]:
    """Return the starts that the filter selects; with `failed`, the failed ends."""
    return [
        mark
        for mark in marks
        if (mark.failed if wanted.failed else mark.kind == "start")
        and wanted.seat in ("", mark.seat)
        and wanted.conversation in ("", mark.conversation)
        and (wanted.since is None or mark.key.microseconds >= micros(wanted.since))
        and (wanted.until is None or mark.key.microseconds < micros(wanted.until))
    ]


def position(marks: Sequence[Mark], wanted: Filter) -> Key | None:
    """Return a turn's sort key: its earliest selected start or failure; None if none is."""
    for mark in _selected(marks, wanted):
        return mark.key if wanted.failed else Key(mark.key.microseconds, mark.turn)
    return None


def turns_of_page(
    turns: Mapping[str, Sequence[Mark]],
    wanted: Filter,
    edge: Key | None,
    restarts: Mapping[str, int] | None = None,
) -> list[TurnRow]:
    """Fold the turns of a page. One that began below `edge` on any node is left to a later page."""
    placed = {key: marks for marks in turns.values() if (key := position(marks, wanted))}
    kept = sorted((key for key in placed if edge is None or key >= edge), reverse=True)
    return [fold_turn(placed[key], restarts) for key in kept]


def conversations_of_page(
    shares: Iterable[ConversationShare], before: Key | None
) -> list[ConversationRow]:
    """Add up the nodes' shares of each conversation, and return the latest conversation first.

    One whose last start is at or above `before` is left out, because an earlier page had it.
    """
    grouped: dict[str, list[ConversationShare]] = defaultdict(list)
    for share in sorted(shares, key=lambda share: share.last):
        grouped[share.key].append(share)
    ordered = sorted(grouped.values(), key=lambda parts: parts[-1].last, reverse=True)
    return [_conversation(parts) for parts in ordered if before is None or parts[-1].last < before]


def with_titles(
    rows: Iterable[ConversationRow], titles: Iterable[ChatTitle]
) -> Iterator[ConversationRow]:
    """Give each chat the latest of the titles that the nodes have for it."""
    latest = {one.key: one for one in sorted(titles, key=lambda one: one.at)}
    for row in rows:
        title = latest.get(row.key)
        yield row if title is None else replace(row, title=title.text, erased=title.erased)


def _conversation(shares: Sequence[ConversationShare]) -> ConversationRow:
    spend = total(share.spend for share in shares)
    return ConversationRow(
        key=shares[0].key,
        seats=tuple(sorted({seat for share in shares for seat in share.seats})),
        turns=max(1, sum(share.turns for share in shares)),
        failed=sum(share.failed for share in shares),
        first_at=moment(min(share.first for share in shares)),
        last_at=moment(shares[-1].last.microseconds),
        last_turn=shares[-1].last_turn,
        work_item=max(share.work_item for share in shares),
        tokens=spend.tokens,
        spend=spend,
    )
