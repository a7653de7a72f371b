"""Collects what the dashboard's live view shows: events, seats, alarms and recent history."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import structlog
from msgspec.structs import replace

from actors.admin import Caller, Refused
from actors.ports import BrokerError
from crewlet import topics
from crewlet.broker.dead_letter_reads import count_letters
from crewlet.broker.port import Subscription
from crewlet.common.chores import Chore
from crewlet.errors import CrewletError
from crewlet.events import Event, types
from crewlet.events.phases import Spend
from crewlet.node.parts import NodeParts
from crewlet.node.seats.listing import SeatRow, mail_of, rows_of
from crewlet.node.seats.transcript_notices import seats_in
from crewlet.node.verbs.peers import with_remote_states
from crewlet.storage.history.arguments import EventsArgs, SeriesArgs, SpendArgs
from crewlet.web.live.frames import LiveSeat, Point
from crewlet.web.live.projection import FEED, SERIES_S, Projection, ReadAlarms
from crewlet.web.live.seat_states import with_condition
from crewlet.web.live.tabs import Tab, fan_out

TICK_S: Final = 0.25
"""How often the changes are sent to the open tabs."""
LIST_SEATS_EVERY_S: Final = 5.0
"""How often all seats are listed."""
READ_ALARMS_EVERY_S: Final = 15.0
"""How often the alarms are read, which costs a listing on every node.

An operator's act or a dead letter triggers a read sooner.
"""

READ_TOTALS_EVERY_S: Final = 60.0
"""How often the spend and the dead letters are read."""

FIRST_SNAPSHOT_WAIT_S: Final = 3.0
"""How long the first snapshot waits for its sources. The history takes up to 2 s."""

HISTORY_LAG: Final = timedelta(seconds=2)
"""An event of this age is assumed to be in its node's event store."""

_CALLER: Final = Caller(0, "live stream")

log = structlog.get_logger(__name__)


class LiveFeed:
    """Reads the sources of the live view and sends the changes to the open browser tabs.

    The `Projection` holds the view. It is filled from the stored history (`_seed`), and then kept
    current by the events that the nodes broadcast. Each source has its own loop, so that a slow one
    does not delay the changes.
    """

    def __init__(self, node: NodeParts, tabs: Sequence[Tab], alarms: ReadAlarms) -> None:
        self._node = node
        self._tabs = tabs
        self._alarms = alarms
        seats = (
            LiveSeat(handle=seat.handle, name=seat.name, unit=seat.unit, state="unknown")
            for seat in node.company.agents()
        )
        self._projection = Projection(node.node_id, node.company.name, seats)
        self._subscription: Subscription | None = None
        self._transcripts: Subscription | None = None
        self._subscribed_at = node.clock.now()
        self._seeded = False
        self._erasures_seen = node.erasures.applied  # changes when a conversation is erased
        now = node.clock.monotonic()
        # When each of these reads is next due, by the monotonic clock.
        self._list_at = self._dead_at = self._spend_at = self._alarms_at = now
        self._dead: Mapping[str, int] | None = None  # dead letters by seat; None until counted
        self._pauses: dict[str, datetime | None] = {}  # when each paused seat was paused

    async def run(self) -> None:
        """Run until cancelled.

        Sending begins once each source was read, or after FIRST_SNAPSHOT_WAIT_S.
        """
        chores = self._node.chores
        sources = (
            ("live-history", self._read_history, LIST_SEATS_EVERY_S),
            ("live-seats", self._read_seats, 2 * TICK_S),
            ("live-alarms", self._read_alarms, LIST_SEATS_EVERY_S),
        )
        first_reads = [asyncio.Event() for _ in sources]
        try:
            async with asyncio.TaskGroup() as group:
                for (name, read, every_s), first_read in zip(sources, first_reads, strict=True):
                    group.create_task(
                        chores.run(
                            Chore(name, partial(_read_and_signal, read, first_read), every_s)
                        )
                    )
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(FIRST_SNAPSHOT_WAIT_S):
                        for first_read in first_reads:
                            await first_read.wait()
                await chores.run(Chore("live-deltas", self._tick, TICK_S))
        finally:
            for subscription in (self._subscription, self._transcripts):
                if subscription is not None:
                    await subscription.close()

    async def _tick(self) -> None:
        """Send the changes to the tabs. Have the history loaded again if the view may be wrong."""
        if self._erasures_seen != self._node.erasures.applied:  # the view may quote erased texts
            self._erasures_seen = self._node.erasures.applied
            self._projection.forget_events()
            self._seeded = False
        if not self._node.broker.connected:  # broadcasts are lost meanwhile
            self._seeded = False
        now = self._node.clock.now()
        fan_out(self._tabs, self._projection.delta(now), partial(self._projection.snapshot, now))

    def _on_event(self, topic: str, event: Event) -> None:
        self._projection.apply(event)
        if event.type in (types.DEAD_LETTER_STORED, types.OPERATOR_ACTED):
            self._dead_at = self._alarms_at = self._node.clock.monotonic()

    def _on_transcripts(self, topic: str, notice: bytes) -> None:
        self._projection.stepped(seats_in(notice))

    async def _read_alarms(self) -> None:
        if self._node.clock.monotonic() >= self._alarms_at:
            self._alarms_at = self._node.clock.monotonic() + READ_ALARMS_EVERY_S
            self._projection.alarms = tuple(await self._alarms())

    # -- the history ------------------------------------------------------------------

    async def _read_history(self) -> None:
        """Load the history and the spend when they are due.

        It subscribes first, so that no event falls between the history and the broadcast.
        """
        node = self._node
        if self._subscription is None and node.broker.connected:
            self._subscription = await node.queue.subscribe_stream(topics.EVENTS, self._on_event)
            self._subscribed_at = node.clock.now()
            self._seeded = False
        if self._transcripts is None and node.broker.connected:
            self._transcripts = await node.broker.subscribe(topics.STEPS, self._on_transcripts)
        if self._seeded:
            await self._check_coverage()
        reads = [] if self._seeded else [self._seed()]
        if node.clock.monotonic() >= self._spend_at:
            reads.append(self._read_spend())
        await asyncio.gather(*map(_log_failure, reads))

    async def _check_coverage(self) -> None:
        """Find out which nodes answer, and have the history reloaded if a silent one is back."""
        coverage = (await self._node.history.events(EventsArgs(limit=1))).coverage
        known = self._projection.coverage.nodes if self._projection.coverage else ()
        silent = {one.id for one in known if not one.answered}
        if any(one.answered and one.id in silent for one in coverage.nodes):
            self._seeded, self._spend_at = False, self._node.clock.monotonic()
        self._projection.coverage = coverage

    async def _seed(self) -> None:
        """Fill the view from the history: the latest events, and the counts for each second."""
        history = self._node.history
        connected = self._node.broker.connected
        since = self._node.clock.now() - timedelta(seconds=SERIES_S)
        page, events, turns = await asyncio.gather(
            history.events(EventsArgs(limit=FEED, feed_only=True)),
            history.series(SeriesArgs(since=since, step_s=1, feed_only=True)),
            history.series(SeriesArgs(since=since, step_s=1, type=types.AGENT_TURN_COMPLETED)),
        )
        completed = {bar.at: bar.count for bar in turns.bars}
        points = (
            Point(int(bar.at.timestamp()), bar.count, completed.get(bar.at, 0), bar.failed)
            for bar in events.bars
        )
        self._projection.seed(page.rows, points)
        self._projection.coverage = page.coverage
        self._seeded = connected
        if connected:
            for tab in self._tabs:
                tab.restart()

    async def _read_spend(self) -> None:
        """Read the spend of the last 24 hours. If that fails, the view has no stored total."""
        node = self._node
        spend = None
        until = max(self._subscribed_at, node.clock.now() - HISTORY_LAG)
        self._spend_at = node.clock.monotonic() + READ_TOTALS_EVERY_S
        try:
            window = SpendArgs(since=until - timedelta(hours=24), until=until)
            total = (await node.history.spend(window)).total
            shared_fields = set(Spend.__struct_fields__) & set(total.__struct_fields__)
            spend = Spend(**{name: getattr(total, name) for name in shared_fields})
        finally:
            self._projection.set_spend(spend, until)

    # -- the seats --------------------------------------------------------------------

    async def _read_seats(self) -> None:
        """List all seats when that is due, and otherwise those whose holds may have changed."""
        node = self._node
        stale = self._projection.begin_listing()
        is_full_listing = node.clock.monotonic() >= self._list_at
        if is_full_listing:
            self._list_at = node.clock.monotonic() + LIST_SEATS_EVERY_S
            self._projection.company = node.company.name
            mail = await mail_of(node.broker, topics.INBOXES) if node.broker.connected else None
            await _log_failure(self._count_dead(broker_answers=mail is not None))
            stale = self._projection.begin_listing() + stale
            seats = list(node.company.agents())
        elif stale:
            mail = {}
            seats = [seat for handle in stale if (seat := node.company.seat(handle))]
        else:
            return
        rows = await rows_of(node.seats, seats, mail or {})
        if mail is not None:
            rows = await with_remote_states(node, rows, _CALLER)
        for handle in stale:
            self._pauses.pop(handle, None)
        live = [self._live_seat(row) for row in rows]
        if mail is not None:
            await _log_failure(self._read_pauses(live))
        self._projection.listed(
            [self._with_state_start(seat) for seat in live], node.clock.now(), whole=is_full_listing
        )

    async def _count_dead(self, *, broker_answers: bool) -> None:
        if broker_answers and self._node.clock.monotonic() >= self._dead_at:
            self._dead_at = self._node.clock.monotonic() + READ_TOTALS_EVERY_S
            self._dead = (await count_letters(self._node.broker)).by_seat

    async def _read_pauses(self, seats: Sequence[LiveSeat]) -> None:
        """Read when each paused seat was paused: once for each pause, and at most 64 at a time."""
        unread = [one.handle for one in seats if one.state == "paused"]
        unread = [handle for handle in unread if handle not in self._pauses][:64]
        pauses = await asyncio.gather(*map(self._node.pauses.of, unread))
        self._pauses.update(
            zip(unread, (pause.at if pause else None for pause in pauses), strict=True)
        )

    def _live_seat(self, row: SeatRow) -> LiveSeat:
        seat = None if row.owner else self._node.company.seat(row.handle)
        barred = "; ".join(self._node.fleet.barred(seat.demand)) if seat else ""
        known = LiveSeat(
            handle=row.handle,
            name=row.name,
            unit=row.unit,
            node=row.owner,
            waiting=row.waiting,
            in_flight=row.in_flight,
            dead=None if self._dead is None else self._dead.get(row.handle, 0),
        )
        assert row.condition  # only the verb `seats` leaves it out
        return with_condition(known, row.condition, barred=barred)

    def _with_state_start(self, seat: LiveSeat) -> LiveSeat:
        """Add when the seat's state began, where this node knows it."""
        since = None
        if seat.state == "paused":
            since = self._pauses.get(seat.handle)
        elif seat.state == "stuck" and (turn := self._node.turns.running(seat.handle)):
            since = turn.started_at
        elif seat.state == "run":
            runs = self._node.runs.of(seat.handle, waits=False)
            since = min((run.opened_at for run in runs if run.holds_inbox), default=None)
        return seat if since is None else replace(seat, since=since)


async def _log_failure(read: Awaitable[None]) -> None:
    """Await a read and only log its failure: the stream goes on with what it has."""
    try:
        await read
    except (BrokerError, CrewletError, Refused, TimeoutError) as error:
        log.debug("stream_source_unavailable", error=str(error)[:200])
    except Exception:
        log.exception("stream_source_failed")


async def _read_and_signal(read: Callable[[], Awaitable[None]], has_ended: asyncio.Event) -> None:
    """Run `read`, and set `has_ended` when it has ended, also with an error."""
    try:
        await read()
    finally:
        has_ended.set()
