"""`FleetHistory` answers each question about the past from the stores of all nodes.

Every node has its own event store. A read (a `Scatter`) sends a question to all nodes, and their
replies are merged. Each answer has a `Coverage`, which says whether events may be missing from it.

Times are microseconds since 1970. `read.instant` is when the read began, and `read.floor` is the
oldest time that it looks at. Pages run from new to old. The `edge` of a page is the key below which
the next page goes on, or None on the last page.
"""

import re
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from msgspec.structs import asdict, replace

from actors.admin import Refused
from crewlet.common.task_status import StepStatus
from crewlet.events import types
from crewlet.events.bodies.tasks import TaskRef
from crewlet.storage.event_store.rows import (
    EventRow,
    Filter,
    Key,
    StoredEvent,
    micros,
    moment,
)
from crewlet.storage.history import answers, integrations, merge, spend, turn_detail, turns
from crewlet.storage.history.answers import Coverage, EventDetail
from crewlet.storage.history.arguments import (
    MAX_PAGE,
    ById,
    ConversationsArgs,
    EventsArgs,
    SeriesArgs,
    SpendArgs,
    TurnsArgs,
    Window,
)
from crewlet.storage.history.coverage import Missing
from crewlet.storage.history.cursor import cursor_of, key_of
from crewlet.storage.history.scatter import FIRST_OF_TWO_S, Scatter
from crewlet.storage.history.wire import NO_BODY, SECOND, Reply

MAX_BARS: Final = 1500
DAY: Final = 86400 * SECOND

MULTI_PAGE_TIMEOUT_S: Final = 8.0
"""After this time, a walk over several pages returns what it has, with a cursor."""

RECENT_S: Final = 300.0
"""The period of `recent_reads`."""

_SHORT_ID: Final = re.compile(r"(turn-)?[0-9a-f]{6}[0-9a-f-]{0,29}")
"""The first six or more characters of a turn's id, but not a whole id."""

_KINDS: Final = ("turn", "event", "trace", "conversation", "seat")

type ReadSteps = Callable[[str, Sequence[TaskRef]], Awaitable[tuple[StepStatus, ...]]]
"""Returns the finished steps of a seat's tasks."""


class FleetHistory:
    """Answers questions about the past. `reads` counts its reads, `partial` the incomplete ones.

    `begin` starts a read. `unit_of` returns a seat's unit, and `sources` the names of the company's
    sources. The methods raise Refused for a bad cursor, for an id that no node has, and if no node
    has a store.
    """

    def __init__(
        self,
        begin: Callable[[], Scatter],
        monotonic: Callable[[], float],
        unit_of: Callable[[str], str] = lambda seat: "",
        sources: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        self.reads = 0
        self.partial = 0
        self._begin = begin
        self._monotonic = monotonic
        self._unit_of = unit_of
        self._sources = sources
        self._recent: deque[tuple[float, bool]] = deque(maxlen=10_000)
        self._missing: dict[str, tuple[float, Missing]] = {}

    def uncounted(self) -> FleetHistory:
        """Return a reader with counters of its own, for routine reads.

        If those were counted here, one old gap would keep the alarm about partial reads raised.
        """
        return FleetHistory(self._begin, self._monotonic, self._unit_of, self._sources)

    def recent_reads(self) -> tuple[int, int]:
        """Count the reads of the last five minutes, and those from which a node was missing."""
        since = self._monotonic() - RECENT_S
        recent = [partial for at, partial in tuple(self._recent) if at >= since]
        return len(recent), sum(recent)

    def recently_missing(self) -> tuple[Missing, ...]:
        """Return the nodes missing from a read in the last five minutes, with the last reason."""
        since = self._monotonic() - RECENT_S
        return tuple(one for _, (at, one) in sorted(self._missing.items()) if at >= since)

    async def events(self, args: EventsArgs) -> answers.EventPage:
        read = self._begin()
        before = key_of("events", args.cursor)
        wanted = _filter(args, read)
        replies = await read.ask("rows", filter=wanted, before=before, limit=args.limit)
        rows, edge = _rows(replies, args.limit)
        coverage = self._coverage(read, *_period(wanted, read, edge, before))
        return answers.EventPage(
            rows=tuple(rows), cursor=cursor_of("events", edge), coverage=coverage
        )

    async def details(
        self, args: EventsArgs, most: int = 0, *, refill_suffices: bool = False
    ) -> answers.EventDetailPage:
        """Return a page with payloads. With `most`, join pages until they have that many events.

        With `refill_suffices`, a gap in a store does not make the answer partial if it was refilled
        from the events that the broker retains.
        """
        read = self._begin()
        before = key_of("events", args.cursor)
        wanted = _filter(args, read)
        edge = before
        deadline = self._monotonic() + MULTI_PAGE_TIMEOUT_S
        events: list[StoredEvent] = []
        while True:
            limit = min(MAX_PAGE, most - len(events)) if most else args.limit
            replies = await read.ask("details", filter=wanted, before=edge, limit=limit)
            pages = ((reply.events, reply.stop) for reply in replies)
            page, edge = merge.merge_pages(pages, lambda event: event.row.key, limit)
            events += page
            if edge is None or len(events) >= most or self._monotonic() > deadline:
                break
            read.renew()
        read.needs_unretained &= not refill_suffices
        coverage = self._coverage(read, *_period(wanted, read, edge, before))
        return answers.EventDetailPage(
            rows=_details(events), cursor=cursor_of("events", edge), coverage=coverage
        )

    async def event(self, args: ById) -> answers.EventAnswer:
        read = self._begin()
        events, _ = merge.merge_events(await read.ask("events", ids=(args.id,)))
        if not events:
            coverage = self._not_found(read, "event", args.id)
            return answers.EventAnswer(row=None, event=NO_BODY, coverage=coverage)
        found = events[0]
        at = micros(events[0].row.at)
        coverage = self._coverage(read, at, at)
        return answers.EventAnswer(row=found.row, event=found.body, coverage=coverage)

    async def trace(self, args: ById) -> answers.TraceAnswer:
        read = self._begin()
        events, omitted = merge.merge_events(await read.ask("trace", ids=(args.id,)))
        if events:
            root = events[0].row
            is_root = not root.parent_span_id or root.type == types.INBOUND_DELIVERY
            coverage = self._coverage(read, micros(root.at) if is_root else read.floor)
        else:
            coverage = self._not_found(read, "trace", args.id)
        return answers.TraceAnswer(
            trace_id=args.id, rows=_details(events), omitted=omitted, coverage=coverage
        )

    async def series(self, args: SeriesArgs) -> answers.Series:
        """Count the matching events for each step of time. The default period is one day."""
        read = self._begin()
        until = _until(args, read)
        since = min(max(read.floor, micros(args.since) if args.since else until - DAY), until)
        step_s = args.step_s or merge.step_for(until - since)
        starts = merge.bar_starts(since, until, step_s)
        if len(starts) > MAX_BARS:
            text = f"that is {len(starts):,} bars, more than {MAX_BARS:,}: choose a larger step_s"
            raise Refused("bad_args", text, exit=2)
        wanted = replace(_filter(args, read), since=moment(starts.start), until=moment(until))
        replies = await read.ask("counts", filter=wanted, step_s=step_s)
        return answers.Series(
            step_s=step_s,
            until=moment(until),
            bars=merge.merge_counts((each for reply in replies for each in reply.buckets), starts),
            coverage=self._coverage(read, starts.start, until),
        )

    async def turns(self, args: TurnsArgs) -> answers.TurnPage:
        """Return a page of turns.

        The events of one turn may be on several nodes. So a first question finds the page's turn
        ids, and a second asks every node for what it has of those turns.
        """
        listing = "failed turns" if args.failed else "turns"
        read = self._begin()
        before = key_of(listing, args.cursor)
        wanted = _filter(args, read)
        listed, edge = await _listed_turns(read, wanted, before, args.limit)
        ids = tuple(dict.fromkeys(id for _, id in listed))
        replies = await read.ask("facts", ids=ids) if ids else []
        ids, edge = _answered_by_all(listed, ids, replies, edge)
        found = turns.by_turn(fact for reply in replies for fact in reply.facts)
        found = {id: found[id] for id in ids if id in found}
        rows = turns.turns_of_page(found, wanted, edge, read.restarts())
        since = min([_period(wanted, read, edge)[0], *(micros(row.started_at) for row in rows)])
        has_all_starts = all(turns.is_from_start(found[row.id]) for row in rows)
        coverage = self._coverage(read, since if has_all_starts else read.floor)
        return answers.TurnPage(
            rows=tuple(rows), cursor=cursor_of(listing, edge), coverage=coverage
        )

    async def whole_turn_id(self, id: str) -> str:
        """Return the id of the turn that starts with `id`, or `id` itself if there is none.

        Listings print shortened ids. Raises Refused if several turns match.
        """
        if not _SHORT_ID.fullmatch(id):
            return id
        found = (await self.find(ById(id))).turns
        if len(found) > 1:
            raise Refused("bad_args", f"several turns start with {id}: {', '.join(found)}", exit=2)
        return found[0] if found else id

    async def turn(self, args: ById, steps: ReadSteps | None = None) -> answers.TurnAnswer:
        """Return one turn in detail. `steps`, if given, reads the finished steps of its tasks."""
        args = ById(await self.whole_turn_id(args.id))
        read = self._begin()
        replies = await read.ask("turn", ids=(args.id,), until_s=FIRST_OF_TWO_S)
        events, omitted = merge.merge_events(replies)
        facts = turns.by_turn(fact for reply in replies for fact in reply.facts).get(args.id, [])
        inputs = await _inputs(read, events)
        if not facts:
            coverage = self._not_found(read, "turn", args.id)
        elif turns.is_from_start(facts):
            keys = (facts[0].key, *(each.row.key for each in inputs))
            coverage = self._coverage(read, min(keys).microseconds)
        else:
            coverage = self._coverage(read, read.floor)
        summary = turns.summarise_turn(facts, read.restarts()) if facts else None
        tasks = turn_detail.tasks_of(events, inputs)
        return answers.TurnAnswer(
            summary=summary,
            steps=await steps(summary.seat, tasks) if steps and summary else (),
            input=tuple(map(turn_detail.input_of, inputs)),
            answer=turn_detail.answer_of(events),
            traceback=turn_detail.traceback_of(events),
            work=turn_detail.work_of(events),
            work_failed=turn_detail.has_work_failed(events),
            asked=turn_detail.asked_of(events),
            phases=turn_detail.phases_of(events),
            events=tuple(event.row for event in events),
            omitted=omitted + sum(event.body == NO_BODY for event in events),
            coverage=coverage,
        )

    async def conversations(self, args: ConversationsArgs) -> answers.ConversationPage:
        """Return a page of conversations, the one with the latest start of a turn first.

        A first question finds the conversations, and a second asks every node for its sums of them.
        """
        read = self._begin()
        before = key_of("conversations", args.cursor)
        wanted = _filter(args, read)
        starts = replace(wanted, type=types.AGENT_TURN_STARTED)
        replies = await read.ask(
            "rows", filter=starts, before=before, limit=MAX_PAGE, until_s=FIRST_OF_TWO_S
        )
        rows, edge = _rows(replies, MAX_PAGE)
        listed = [(row.key, row.conversation) for row in rows if row.conversation]
        ids = tuple(dict.fromkeys(key for _, key in listed))
        replies = await read.ask("conversations", filter=wanted, ids=ids[: args.limit])
        ids, edge = _answered_by_all(listed, ids, replies, edge)
        subtotals = (each for reply in replies for each in reply.conversations if each.key in ids)
        titles = (each for reply in replies for each in reply.titles)
        return answers.ConversationPage(
            rows=tuple(turns.with_titles(turns.conversations_of_page(subtotals, before), titles)),
            cursor=cursor_of("conversations", None if args.conversation and ids else edge),
            coverage=self._coverage(read, _period(wanted, read)[0]),
        )

    async def spend(self, args: SpendArgs) -> answers.SpendAnswer:
        read = self._begin()
        until = _until(args, read)
        since = _period(_filter(args, read), read)[0]
        wanted = Filter(seat=args.seat, since=moment(since), until=moment(until))
        sums = [each for reply in await read.ask("spend", filter=wanted) for each in reply.sums]
        return answers.SpendAnswer(
            since=moment(since),
            until=moment(until),
            total=spend.total_of(sums),
            by_day=spend.groups_of(sums, "day"),
            by_unit=spend.groups_of(sums, "seat", self._unit_of),
            by_seat=spend.groups_of(sums, "seat"),
            by_model=spend.groups_of(sums, "model"),
            by_work_item=spend.groups_of(sums, "work_item"),
            coverage=self._coverage(read, since, until),
        )

    async def integrations(self, args: Window) -> answers.Integrations:
        read = self._begin()
        sources = tuple(self._sources())
        since = _period(_filter(args, read), read)[0]
        until = _until(args, read)
        wanted = Filter(since=moment(since), until=moment(until))
        replies = await read.ask("deliveries", filter=wanted, ids=sources)
        rows = integrations.rows_of((one for reply in replies for one in reply.tallies), sources)
        return answers.Integrations(
            since=moment(since),
            until=moment(until),
            rows=tuple(rows),
            coverage=self._coverage(read, since, until),
        )

    async def find(self, args: ById) -> answers.Found:
        """Return what an id names: a turn, an event, a trace, a conversation or a seat."""
        read = self._begin()
        replies = await read.ask("find", ids=(args.id,))
        found = {kind for reply in replies for kind in reply.kinds}
        return answers.Found(
            id=args.id,
            kinds=tuple(kind for kind in _KINDS if kind in found),
            turns=tuple(sorted({id for reply in replies for id in reply.turn_ids})),
            events=tuple(sorted({id for reply in replies for id in reply.event_ids})),
            coverage=self._coverage(read, read.instant if found else read.floor),
        )

    def _coverage(self, read: Scatter, since: int, until: int | None = None) -> Coverage:
        """End a read about the events from `since` to `until`, or to now, and count it."""
        coverage = read.coverage(since, read.instant if until is None else until)
        self.reads += 1
        self.partial += not coverage.complete
        missing = read.missing(coverage)
        self._recent.append((self._monotonic(), bool(missing)))
        for one in missing:
            self._missing[one.node] = (self._monotonic(), one)
        if all(node.code == "no_event_store" for node in coverage.nodes):
            why = "; ".join(f"{node.id}: {node.error}" for node in coverage.nodes)
            raise Refused("no_event_store", f"no node has an event store ({why})", exit=1)
        return coverage

    def _not_found(self, read: Scatter, kind: str, id: str) -> Coverage:
        """Raise Refused for an unknown id. If the read was incomplete, return its coverage."""
        coverage = self._coverage(read, read.floor)
        if coverage.complete:
            text = f"no node has recorded the {kind} {id[:64]!r} in the last {read.days} days"
            raise Refused("not_found", text)
        return coverage


def _filter(args: Window, read: Scatter) -> Filter:
    """Return the filter of the arguments. Extreme times are clamped, so that no node overflows."""
    fields = {key: value for key, value in asdict(args).items() if key in Filter.__struct_fields__}
    for name in ("since", "until"):
        if fields[name] is not None:
            fields[name] = moment(min(max(micros(fields[name]), read.floor), 2 * read.instant))
    return Filter(**fields)


def _until(args: Window, read: Scatter) -> int:
    """Return the exclusive end of a period. No event after the read's start is included."""
    end = read.instant + 1
    return min(max(micros(args.until), read.floor), end) if args.until else end


def _period(
    wanted: Filter, read: Scatter, edge: Key | None = None, before: Key | None = None
) -> tuple[int, int]:
    """Return the first and the last microsecond that a page is about."""
    since = micros(wanted.since) if wanted.since else read.floor
    until = micros(wanted.until) if wanted.until else read.instant
    return (
        max(since, edge.microseconds) if edge else since,
        min(until, before.microseconds) if before else until,
    )


def _rows(replies: Sequence[Reply], limit: int) -> tuple[list[EventRow], Key | None]:
    pages = ((reply.rows, reply.stop) for reply in replies)
    return merge.merge_pages(pages, lambda row: row.key, limit)


def _details(events: Sequence[StoredEvent]) -> tuple[EventDetail, ...]:
    return tuple(EventDetail(row=event.row, event=event.body) for event in events)


async def _listed_turns(
    read: Scatter, wanted: Filter, before: Key | None, limit: int
) -> tuple[list[tuple[Key, str]], Key | None]:
    """Return the positions and ids of a page's turns, and the page's edge."""
    if wanted.failed:
        ends = replace(wanted, type=types.AGENT_TURN_COMPLETED)
        rows, edge = _rows(
            await read.ask("rows", filter=ends, before=before, limit=limit, until_s=FIRST_OF_TWO_S),
            limit,
        )
        return [(row.key, row.turn_id) for row in rows], edge
    replies = await read.ask(
        "turn_starts", filter=wanted, before=before, limit=limit, until_s=FIRST_OF_TWO_S
    )
    pages = ((reply.keys, reply.stop) for reply in replies)
    keys, edge = merge.merge_pages(pages, lambda key: key, limit)
    return [(key, key.id) for key in keys], edge


async def _inputs(read: Scatter, events: Sequence[StoredEvent]) -> list[StoredEvent]:
    """Fetch the events that triggered the turn which has these `events`.

    A message from another seat is recorded under another id than the trigger's, so it is looked up
    in the turn's trace.
    """
    start = next((each for each in events if each.row.type == types.AGENT_TURN_STARTED), None)
    if start is None:
        return []
    if turn_detail.is_woken_by_seat(start):
        sent = Filter(trace=start.row.trace_id, type=types.A2A_MESSAGE_SENT)
        found, _ = merge.merge_events(await read.ask("details", filter=sent, limit=MAX_PAGE))
        return turn_detail.message_for(start, found)
    ids = turn_detail.triggers_of(events)
    return merge.merge_events(await read.ask("events", ids=ids))[0]


def _answered_by_all(
    listed: Sequence[tuple[Key, str]],
    ids: tuple[str, ...],
    replies: Sequence[Reply],
    edge: Key | None,
) -> tuple[tuple[str, ...], Key | None]:
    """Return the `ids` that every node answered for, and the edge of that shorter page.

    A node may answer for only the first `reply.covered` of the ids. The others move to the next
    page. `listed` has the key and the id of each row that the ids came from, newest first.
    """
    count = min((max(1, reply.covered) for reply in replies), default=len(ids))
    if count >= len(ids):
        return ids, edge
    first_left_out = next(at for at, (_, id) in enumerate(listed) if id == ids[count])
    return ids[:count], listed[first_left_out - 1][0]
