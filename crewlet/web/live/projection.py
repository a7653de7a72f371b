"""The state that all clients of the live stream share. No I/O: the caller supplies the time."""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from datetime import datetime
from itertools import islice
from typing import Any, Final

from msgspec.structs import astuple, replace

from crewlet import topics
from crewlet.events import Event, types
from crewlet.events.phases import Spend
from crewlet.features.monitoring.alarms.alarm import Alarm
from crewlet.storage.event_store.rows import EventRow, row_of
from crewlet.storage.history.answers import Coverage
from crewlet.web.live.frames import Counts, Delta, LiveSeat, Point, Snapshot

FEED: Final = 400
"""The recent events that a snapshot has."""

DELTA_EVENTS: Final = 40
"""The most events in one delta. It counts the others as `left_out`."""

SERIES_S: Final = 300
"""The length of the chart of activity, which has one point for each second."""

MAX_UNKNOWN_SEATS: Final = 100
REMEMBERED_EVENTS: Final = 4_000
"""Event ids that are remembered. A publish that is retried is broadcast twice."""
MAX_DETAIL: Final = 300

type ReadAlarms = Callable[[], Awaitable[Sequence[Alarm]]]


class Projection:
    """The seats, recent events and totals that the dashboard shows, and their changes.

    It has two inputs. Events move a seat between working and idle at once. A read of the seats'
    states from the nodes supplies their holds and message counts. A client gets one `snapshot`, and
    then each `delta`.
    """

    def __init__(self, node: str, company: str, seats: Iterable[LiveSeat] = ()) -> None:
        self.company = company
        self.alarms: tuple[Alarm, ...] = ()
        self.coverage: Coverage | None = None
        self._node = node
        self._seq = 0
        self._seats = {seat.handle: seat for seat in seats}
        self._changed: dict[str, None] = {}  # seats that changed since the last delta
        self._new_transcripts: set[str] = set()  # seats with new log entries since the last delta
        self._had_turn_event: set[str] = set()  # seats with a turn's event since the listing began
        self._stale: dict[str, None] = {}  # seats whose state must be read again
        self._pausing: set[str] = set()  # seats that were paused during a turn
        self._seen: dict[str, None] = {}  # event ids, oldest first
        self._feed: list[EventRow] = []  # the recent events, up to the last delta
        self._new: list[EventRow] = []  # the latest of those since then
        self._arrived = 0  # how many came since then, also those that `_new` has dropped
        self._points: dict[int, Point] = {}  # the chart, by second
        self._changed_points: set[int] = set()
        self._second = 0
        self._spend: Spend | None = None
        self._recent_spend: list[tuple[datetime, Spend]] = []
        self._sent: dict[str, Any] = {}  # the last value that a delta had for each optional key

    # -- events -----------------------------------------------------------------------

    def apply(self, event: Event) -> None:
        """Add an event to the spend, the feed, the chart and its seat. A duplicate is ignored."""
        row = row_of(event)
        if row is None or row.id in self._seen:
            return
        self._seen[row.id] = None
        if types.of(event.type).spends:
            # The history does not sum tool calls, so their count would drop at each refresh.
            spend = replace(event.value("spend", Spend, Spend()), tool_calls=0)
            self._recent_spend.append((row.at, spend))
            if self._spend is not None:
                self._spend = _sum((self._spend, spend))
        if event.type in types.NOT_IN_FEED:  # tests/contract.md 165
            return
        self._new.append(row)
        self._arrived += 1
        if len(self._new) >= 2 * FEED:
            del self._new[:-FEED]
        second = int(row.at.timestamp())
        turn = event.type == types.AGENT_TURN_COMPLETED
        old = self._points.get(second) or Point(second)
        point = Point(second, old.events + 1, old.turns + turn, old.failures + row.failed)
        self._points[second] = point
        self._changed_points.add(second)
        self._move_seat(event, row)

    def stepped(self, handles: Iterable[str]) -> None:
        """Note that the conversation logs of these seats have new entries.

        Up to MAX_UNKNOWN_SEATS unknown handles are accepted, because a seat that was just hired
        writes its first entries before a listing shows it.
        """
        room = len(self._seats) + MAX_UNKNOWN_SEATS - len(self._new_transcripts)
        self._new_transcripts.update(islice(filter(topics.is_handle, handles), max(0, room)))

    def _move_seat(self, event: Event, row: EventRow) -> None:
        """Change a seat's state by an event, or mark it to be read again.

        The `detail` of a working seat lists the conversations of its running turns.
        """
        if event.type == types.OPERATOR_ACTED:
            targets = event.value("target", str, "").split(",")
            self._stale.update((handle, None) for handle in targets if handle in self._seats)
        seat = self._seats.get(row.seat)
        if seat is None:
            return
        conversations = seat.detail.split(", ") if seat.state == "working" else []
        others = [
            conversation for conversation in conversations if conversation != row.conversation
        ]
        if event.type == types.AGENT_TURN_STARTED:
            self._set_turn_state(seat, row, "working", ", ".join([*others, row.conversation]))
        elif event.type == types.AGENT_TURN_COMPLETED and len(conversations) > 1:
            self._set_turn_state(seat, row, "working", ", ".join(others))
            self._stale[seat.handle] = None  # the end of another turn may have been missed
        elif event.type == types.AGENT_TURN_COMPLETED:
            outcome = event.value("outcome", str, "")
            reason = event.value("reason", str, "") if row.failed else ""
            self._set_turn_state(seat, row, "retry" if row.failed else "idle", reason)
            if outcome != "ack" or seat.handle in self._pausing:
                self._stale[seat.handle] = None
                self._pausing.discard(seat.handle)
        elif types.of(event.type).holds:  # only the seat's owner knows all its holds
            self._stale[seat.handle] = None
            if event.type == types.SEAT_PAUSED and seat.state == "working":
                self._pausing.add(seat.handle)

    def _set_turn_state(self, seat: LiveSeat, row: EventRow, state: str, detail: str) -> None:
        self._had_turn_event.add(seat.handle)
        changes = {"state": state, "detail": detail[:MAX_DETAIL], "node": row.node or seat.node}
        free = replace(seat, held=False, fix="", why="", advice="", remedies=())
        self._put(replace(free, **changes, since=row.at))

    def _put(self, seat: LiveSeat) -> None:
        if self._seats.get(seat.handle) != seat:
            self._seats[seat.handle] = seat
            self._changed[seat.handle] = None

    # -- listings ---------------------------------------------------------------------

    def begin_listing(self) -> list[str]:
        """Call before seats are read. Returns those whose holds may have changed."""
        stale = list(self._stale)
        self._stale = {}
        self._had_turn_event.clear()
        return stale

    def listed(self, seats: Sequence[LiveSeat], now: datetime, *, whole: bool) -> None:
        """Take the states of a listing. A `whole` one also sets the counts and removes seats.

        A turn that began or ended since `begin_listing` is newer than the listing, and wins."""
        for seat in seats:
            old = self._seats.get(seat.handle)
            new = seat if old is None else self._merged(old, seat, now, whole=whole)
            if whole or old is not None:
                self._put(_shortened(new))
        if whole:
            for handle in sorted(self._seats.keys() - {seat.handle for seat in seats}):
                del self._seats[handle]
                self._changed[handle] = None

    def _merged(self, old: LiveSeat, new: LiveSeat, now: datetime, *, whole: bool) -> LiveSeat:
        """Combine a seat's known state, `old`, with its state in a listing, `new`."""
        if not whole:
            new = replace(new, waiting=old.waiting, in_flight=old.in_flight, dead=old.dead)
        if new.handle in self._had_turn_event:
            counts = {"waiting": new.waiting, "in_flight": new.in_flight, "dead": new.dead}
            return replace(old, name=new.name, unit=new.unit, **counts)
        if new.since is not None or old.state == "unknown":
            return new
        same = new.state == old.state or (old.state, new.state) == ("working", "stuck")
        return replace(new, since=old.since if same else now)

    # -- the history ------------------------------------------------------------------

    def forget_events(self) -> None:
        self._feed = []
        self._new.clear()

    def seed(self, rows: Iterable[EventRow], points: Iterable[Point]) -> None:
        """Merge what the history has. Clients need a snapshot afterwards.

        The history and the broadcast overlap, so each second takes the larger of their counts."""
        known = {row.id for row in (*self._feed, *self._new)}
        added = [row for row in rows if row.id not in known and row.type not in types.NOT_IN_FEED]
        self._feed = sorted((*self._feed, *added), key=lambda row: row.key)[-FEED:]
        for point in points:
            live = self._points.get(point.at) or Point(point.at)
            self._points[point.at] = Point(*map(max, astuple(point), astuple(live), strict=False))

    def set_spend(self, spend: Spend | None, until: datetime) -> None:
        """Take the history's total before `until`; later spend comes from the events."""
        self._recent_spend = [one for one in self._recent_spend if one[0] >= until]
        later = (one for _, one in self._recent_spend)
        self._spend = None if spend is None else _sum((spend, *later))

    # -- frames -----------------------------------------------------------------------

    def delta(self, now: datetime) -> Delta:
        """Return the changes since the last delta."""
        self._seq += 1
        changed = self._changed
        self._changed = {}
        stepped = self._new_transcripts
        self._new_transcripts = set()
        arrived = self._arrived
        self._arrived = 0
        seeded = {row.id for row in self._feed} if self._new else ()
        new = [row for row in self._new if row.id not in seeded]
        arrived -= len(self._new) - len(new)
        self._feed = [*self._feed, *new][-FEED:]
        self._new = []
        if len(self._seen) > 2 * REMEMBERED_EVENTS:
            self._seen = dict.fromkeys(
                islice(self._seen, len(self._seen) - REMEMBERED_EVENTS, None)
            )
        values: dict[str, Any] = {
            "spend": self._spend,
            "alarms": self.alarms,
            "coverage": self.coverage,
        }
        if changed or not self._sent:
            values["counts"] = self._counts()
        changed_values = {
            key: value for key, value in values.items() if self._sent.get(key, ...) != value
        }
        self._sent.update(changed_values)
        events = tuple(islice(reversed(new), DELTA_EVENTS))
        return Delta(
            seq=self._seq,
            at=now,
            seats=tuple(self._seats[handle] for handle in changed if handle in self._seats),
            removed=tuple(handle for handle in changed if handle not in self._seats),
            stepped=tuple(sorted(stepped)),
            events=events,
            left_out=arrived - len(events),
            series=self._new_points(int(now.timestamp())),
            **changed_values,
        )

    def snapshot(self, now: datetime) -> Snapshot:
        """Return the whole state. Call it right after `delta`, so that the next one continues."""
        seconds = range(self._second - SERIES_S + 1, self._second + 1)
        return Snapshot(
            seq=self._seq,
            at=now,
            node=self._node,
            company=self.company,
            seats=tuple(self._seats.values()),
            counts=self._counts(),
            events=tuple(reversed(self._feed)),
            series=tuple(self._points.get(second) or Point(second) for second in seconds),
            spend=self._spend,
            alarms=self.alarms,
            coverage=self.coverage,
        )

    def _new_points(self, second: int) -> tuple[Point, ...]:
        """Return the chart's points that changed or began, up to the current `second`.

        Points in the future, from a node whose clock is ahead, are kept until their time comes.
        """
        first = second - SERIES_S + 1
        began = range(max(first, self._second + 1), second + 1)
        due = sorted(at for at in {*self._changed_points, *began} if first <= at <= second)
        if second != self._second:
            kept = range(first, second + SERIES_S)
            self._points = {at: point for at, point in self._points.items() if at in kept}
        self._second = second
        self._changed_points.clear()
        return tuple(self._points.get(at) or Point(at) for at in due)

    def _counts(self) -> Counts:
        seats = self._seats.values()
        return Counts(
            states=dict(Counter([seat.state for seat in seats])),
            waiting=_total([seat.waiting for seat in seats if seat.waiting is not None]),
            in_flight=_total([seat.in_flight for seat in seats if seat.in_flight is not None]),
            dead=_total([seat.dead for seat in seats if seat.dead is not None]),
        )


def _shortened(seat: LiveSeat) -> LiveSeat:
    detail, why, advice = (text[:MAX_DETAIL] for text in (seat.detail, seat.why, seat.advice))
    return replace(seat, detail=detail, why=why, advice=advice)


def _total(known: list[int]) -> int | None:
    return sum(known) if known else None


def _sum(spends: Iterable[Spend]) -> Spend:
    columns = zip(*map(astuple, spends), strict=True)
    totals = zip(Spend.__struct_fields__, columns, strict=True)
    return Spend(**{name: round(sum(column), 9) for name, column in totals})
