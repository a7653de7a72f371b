"""Sums events up into turns and conversations, whichever nodes recorded them.

Each node reduces the relevant events to facts: a turn's start, its end, or an amount spent. The
node that asks merges the facts of all nodes.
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
    ConversationSubtotal,
    Filter,
    Key,
    StoredEvent,
    micros,
    moment,
)
from crewlet.storage.history.answers import ConversationRow, TurnRow
from crewlet.storage.history.wire import SECOND, ChatTitle, TurnFact

RUNNING: Final = "running"
INTERRUPTED: Final = "interrupted"
MAX_TEXT: Final = 300

_FACT_TYPES: Final = (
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


def facts_of(events: Iterable[StoredEvent]) -> list[TurnFact]:
    """Return a fact for each readable event that starts or ends a turn, or has its spend."""
    relevant = ((stored, opened(stored)) for stored in events if stored.row.type in _FACT_TYPES)
    return [_fact(stored, event) for stored, event in relevant if event is not None]


def _fact(stored: StoredEvent, event: Event) -> TurnFact:
    row = stored.row
    if row.type not in (types.AGENT_TURN_STARTED, types.AGENT_TURN_COMPLETED):
        spend = event.value("spend", Spend, Spend())
        return TurnFact(kind="spend", key=row.key, turn=row.turn_id, seat=row.seat, spend=spend)
    item = event.value("work_item", WorkItem, WorkItem(backend="", id=""))
    return TurnFact(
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


def by_turn(facts: Iterable[TurnFact]) -> dict[str, list[TurnFact]]:
    """Group facts by turn, oldest first, with each event once."""
    unique = {fact.key: fact for fact in facts}
    turns: dict[str, list[TurnFact]] = defaultdict(list)
    for key in sorted(unique):
        turns[unique[key].turn].append(unique[key])
    return dict(turns)


def summarise_turn(facts: Sequence[TurnFact], restarts: Mapping[str, int] | None = None) -> TurnRow:
    """Summarise one turn from its facts, oldest first.

    `restarts` says when each node last started after a kill, which leaves turns without an end."""
    starts = [fact for fact in facts if fact.kind == "start"]
    ends = [fact for fact in facts if fact.kind == "end"]
    first = (starts or ends or facts)[0]
    began = facts[0].key.microseconds
    last_start = starts[-1].key.microseconds if starts else began
    # An end counts only if no attempt has started after it.
    end = ends[-1] if ends and ends[-1].key.microseconds >= last_start else None
    was_killed = bool(starts) and last_start < (restarts or {}).get(starts[-1].node, 0)
    spend = total(fact.spend for fact in facts)
    return TurnRow(
        id=first.turn,
        seat=first.seat,
        conversation=first.conversation,
        trace_id=first.trace_id,
        nodes=tuple(dict.fromkeys(fact.node for fact in facts if fact.node)),
        started_at=moment(began),
        ended_at=moment(end.key.microseconds) if end else None,
        duration_s=(end.key.microseconds - began) / SECOND if end else None,
        worked_s=_worked_s(facts),
        attempts=max(1, *(fact.attempt for fact in facts)),
        outcome=end.outcome if end else INTERRUPTED if was_killed else RUNNING,
        failed=end is not None and end.failed,
        reason=end.reason if end else "",
        woken_by=first.woken_by,
        woken_as=first.woken_as,
        work_item=next((fact.work_item for fact in facts if fact.work_item), ""),
        tokens=spend.tokens,
        spend=spend,
    )


def _worked_s(facts: Sequence[TurnFact]) -> float:
    """Return the seconds from start to end, summed over the attempts that have ended."""
    bounds = (fact for fact in facts if fact.kind != "spend")
    spans = (pair for pair in pairwise(bounds) if (pair[0].kind, pair[1].kind) == ("start", "end"))
    return sum(end.key.microseconds - start.key.microseconds for start, end in spans) / SECOND


def is_from_start(facts: Sequence[TurnFact]) -> bool:
    """Whether the facts include the turn's first start."""
    return any(fact.kind == "start" and not fact.resumed for fact in facts)


def _selected(facts: Iterable[TurnFact], wanted: Filter) -> list[TurnFact]:
    """Return the starts that the filter selects; with `failed`, the failed ends."""
    return [
        fact
        for fact in facts
        if (fact.failed if wanted.failed else fact.kind == "start")
        and wanted.seat in ("", fact.seat)
        and wanted.conversation in ("", fact.conversation)
        and (wanted.since is None or fact.key.microseconds >= micros(wanted.since))
        and (wanted.until is None or fact.key.microseconds < micros(wanted.until))
    ]


def position(facts: Sequence[TurnFact], wanted: Filter) -> Key | None:
    """Return a turn's sort key: its earliest selected start or failure; None if none is."""
    for fact in _selected(facts, wanted):
        return fact.key if wanted.failed else Key(fact.key.microseconds, fact.turn)
    return None


def turns_of_page(
    turns: Mapping[str, Sequence[TurnFact]],
    wanted: Filter,
    edge: Key | None,
    restarts: Mapping[str, int] | None = None,
) -> list[TurnRow]:
    """Fold the turns of a page. One that began below `edge` on any node is left to a later page."""
    by_key = {key: facts for facts in turns.values() if (key := position(facts, wanted))}
    kept = sorted((key for key in by_key if edge is None or key >= edge), reverse=True)
    return [summarise_turn(by_key[key], restarts) for key in kept]


def conversations_of_page(
    subtotals: Iterable[ConversationSubtotal], before: Key | None
) -> list[ConversationRow]:
    """Add up the nodes' shares of each conversation, and return the latest conversation first.

    One whose last start is at or above `before` is left out, because an earlier page had it.
    """
    grouped: dict[str, list[ConversationSubtotal]] = defaultdict(list)
    for subtotal in sorted(subtotals, key=lambda subtotal: subtotal.last):
        grouped[subtotal.key].append(subtotal)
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


def _conversation(subtotals: Sequence[ConversationSubtotal]) -> ConversationRow:
    spend = total(subtotal.spend for subtotal in subtotals)
    return ConversationRow(
        key=subtotals[0].key,
        seats=tuple(sorted({seat for subtotal in subtotals for seat in subtotal.seats})),
        turns=max(1, sum(subtotal.turns for subtotal in subtotals)),
        failed=sum(subtotal.failed for subtotal in subtotals),
        first_at=moment(min(subtotal.first for subtotal in subtotals)),
        last_at=moment(subtotals[-1].last.microseconds),
        last_turn=subtotals[-1].last_turn,
        work_item=max(subtotal.work_item for subtotal in subtotals),
        tokens=spend.tokens,
        spend=spend,
    )
