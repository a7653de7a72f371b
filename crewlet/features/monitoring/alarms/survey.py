"""Collects the facts from which alarms and metrics are computed.

If the broker does not answer, the facts are incomplete, but collecting them does not fail.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from actors.delivery import Mailbox
from actors.ports import BrokerError, MailboxState
from crewlet import topics
from crewlet.broker.coordination.unreadable import still_unreadable
from crewlet.broker.dead_letter_reads import (
    Counts,
    LetterCursor,
    LetterHead,
    count_letters,
    last_letter,
    letter_heads,
)
from crewlet.broker.health import damage_of, failing_chores_of, trouble_of
from crewlet.broker.port import COUNTED
from crewlet.common.redaction import redacted
from crewlet.company import Seat
from crewlet.errors import CrewletError
from crewlet.events import types
from crewlet.features.monitoring.alarms.facts import (
    Backlog,
    DeadLetters,
    FleetFacts,
    NodeFacts,
    Refusal,
)
from crewlet.features.monitoring.alarms.rules import (
    UNPOSTED_ALARM_LASTS,
    cause_of_failure,
    may_stall,
)
from crewlet.framework.feature import Host
from crewlet.inbound.refusals import UNKNOWN_SOURCE
from crewlet.storage.event_store.rows import EventRow, Filter
from crewlet.turns.outages.rules import Outage

type Mail = Mapping[Mailbox, MailboxState]

LISTING_TIMEOUT_S: Final = 5.0
"""A broker that does not list the mailboxes within this time counts as away."""

STEP_TIMEOUT_S: Final = 2.0
"""The time limit for each step after the listing.

Together they keep a scrape under Prometheus's default timeout of 10 s.
"""

MAX_PEEKED_MAILBOXES: Final = 200
"""The most mailboxes whose oldest message is read. Seats longest without a turn come first."""

PEEK_BATCH_SIZE: Final = 20
"""How many mailboxes are read at once."""
STATES_BATCH_SIZE: Final = 256
"""How many seats' states are asked for at once."""

MAX_COUNTED_ANSWERS: Final = 100
"""The most answers that were not posted that the alarm counts."""
MAX_REASON: Final = 300


class Survey:
    """Collects the facts about this node, and about the fleet.

    The age of a mailbox's oldest message costs a read, so it is normally read only where the
    mailbox may be stalled. With `ages`, it is read for the others too, for the metrics.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._vitals = host.vitals
        self._dead_letters: DeadLetters | None = None
        # The counts of dead letters and the last one's position, when `_dead_letters` was computed.
        self._counted: tuple[Counts, LetterCursor | None] | None = None

    async def mail(self) -> Mail | None:
        """Return the counts of all inboxes; None if the broker does not answer."""
        async with _best_effort(LISTING_TIMEOUT_S):
            if self._host.broker.connected:
                listed = await self._host.broker.list(topics.INBOXES)
                return {state.mailbox: state for state in listed}
        return None

    def seats_of(self, node_id: str | None) -> list[Seat]:
        """Return the seats of a node, or with None those without a node."""
        owner_of = self._host.fleet.owner_of
        return [seat for seat in self._host.company().agents() if owner_of(seat.handle) == node_id]

    async def states(self, seats: Sequence[Seat]) -> dict[str, str]:
        """Return the `why` code of each of this node's `seats`; `unknown` if time ran out."""
        states = {seat.handle: "unknown" for seat in seats}
        async with _best_effort(STEP_TIMEOUT_S):
            for start in range(0, len(seats), STATES_BATCH_SIZE):
                states.update(await self._vitals.states(seats[start : start + STATES_BATCH_SIZE]))
        return states

    async def of_node(self, mail: Mail | None, *, ages: bool = False) -> NodeFacts:
        """Return the facts about this node and its seats. `mail` is the result of `mail()`."""
        host = self._host
        backlogs = None
        seats = self.seats_of(host.node_id)
        if mail is not None:
            states = await self.states([seat for seat in seats if _has_mail(mail, seat.handle)])
            backlogs = await self._with_ages(self._backlogs(mail, states), ages=ages)
        reads, partial_reads = self._vitals.history.recent_reads()
        return NodeFacts(
            node=host.node_id,
            now=host.clock.now(),
            connected=mail is not None,
            trouble=trouble_of(host.broker),
            damage=damage_of(host.broker),
            behind=self._vitals.behind(),
            turns=tuple(host.turns.all_running()),
            reflections=self._vitals.reflections(),
            outages=self._outages(seats, mail or {}),
            backlogs=backlogs,
            refusals=self._refusals(),
            unposted=await self._unposted(),
            record=self._vitals.record.health(),
            reads=reads,
            partial_reads=partial_reads,
            missing=self._vitals.history.recently_missing(),
            copies=host.state_logs.statuses(),
            failing_chores=(*host.chores.failing(), *failing_chores_of(host.broker)),
            unreadable_rows=() if mail is None else await still_unreadable(host.store),
        )

    async def of_fleet(self, mail: Mail, *, ages: bool = False) -> FleetFacts:
        """Return the facts that belong to no node: unowned seats, dead letters, missing nodes."""
        host = self._host
        fleet = self._host.fleet
        unowned = self.seats_of(None)
        barred = {seat.handle: "; ".join(fleet.barred(seat.demand)) for seat in unowned}
        states = {handle: "unplaceable" if why else "no_owner" for handle, why in barred.items()}
        backlogs = self._backlogs(mail, states)
        async with _best_effort(STEP_TIMEOUT_S):
            unrouted, _ = await asyncio.gather(self._unrouted(), self._count_dead())
            backlogs += unrouted
        nodes = await fleet.states()
        return FleetFacts(
            backlogs=await self._with_ages(backlogs, ages=ages),
            now=host.clock.now(),
            silent=tuple(id for id in nodes if nodes[id] == "silent" and id != host.node_id),
            missed=tuple(fleet.missed()),
            unplaceable={handle: why for handle, why in barred.items() if why},
            dead=self._dead_letters,
        )

    def _outages(self, seats: Sequence[Seat], mail: Mail) -> dict[str, Outage]:
        """Return the provider outage of each seat that is held by one, or has mail despite one.

        During an outage the hold is lifted now and then for a try. If only held seats counted, the
        alarm would come and go.
        """
        outages = self._vitals.outages
        found = {}
        for seat in seats:
            outage = outages.known(seat.handle)
            if outage and (outages.holding(seat.handle) or _has_mail(mail, seat.handle)):
                found[seat.handle] = replace(outage, reason=_short(outage.reason))
        return found

    async def _unposted(self) -> tuple[EventRow, ...]:
        """Return this node's recent events about answers that could not be posted."""
        rows: Sequence[EventRow] = ()
        since = self._host.clock.now() - UNPOSTED_ALARM_LASTS
        wanted = Filter(type=types.ANSWER_NOT_POSTED, failed=True, since=since)
        async with _best_effort(STEP_TIMEOUT_S):
            with contextlib.suppress(CrewletError):  # the event store has alarms of its own
                rows, _ = await self._vitals.record.page(wanted, limit=MAX_COUNTED_ANSWERS)
        return tuple(replace(row, summary=_short(row.summary)) for row in rows)

    def _refusals(self) -> tuple[Refusal, ...]:
        """Return the counts of refused webhooks.

        Requests for paths that name no source are left out, because any open port gets them.
        """
        return tuple(
            Refusal(
                source=row.source,
                status=row.status,
                count=row.count,
                since=row.since,
                last=row.last,
                reason=row.reason,
            )
            for row in self._vitals.refusals.rows()
            if row.source != UNKNOWN_SOURCE
        )

    def _backlogs(self, mail: Mail, states: Mapping[str, str]) -> list[Backlog]:
        """Return a backlog for each seat in `states` that has mail."""
        return [
            Backlog(
                seat=handle,
                waiting=mail[topics.inbox_of(handle)].waiting,
                in_flight=mail[topics.inbox_of(handle)].in_flight,
                state=state,
                last_turn=self._host.turns.tally(handle).last_turn,
            )
            for handle, state in states.items()
            if _has_mail(mail, handle)
        ]

    async def _unrouted(self) -> list[Backlog]:
        """Return the webhooks that wait for the router, as a backlog without a seat."""
        listed: Sequence[MailboxState] = ()
        with contextlib.suppress(BrokerError):
            listed = await self._host.broker.list(topics.INBOUND)
        return [
            Backlog(seat="", waiting=state.waiting, in_flight=state.in_flight)
            for state in listed
            if state.mailbox == topics.inbound() and state.waiting + state.in_flight
        ]

    async def _with_ages(self, backlogs: Sequence[Backlog], *, ages: bool) -> tuple[Backlog, ...]:
        """Return the backlogs with `oldest` filled in, for as many as the limits allow.

        Those that may be stalled are read first. The others are read only with `ages`.
        """
        now = self._host.clock.now()
        wanted = [one for one in backlogs if ages or may_stall(one, now)]
        wanted.sort(key=lambda one: (not may_stall(one, now), _seconds(one.last_turn)))
        oldest: dict[str, datetime] = {}

        async def peek(seat: str) -> None:
            mailbox = topics.inbox_of(seat) if seat else topics.inbound()
            with contextlib.suppress(BrokerError):
                for message in await self._host.broker.peek(mailbox, 1):
                    oldest[seat] = message.at

        async with _best_effort(STEP_TIMEOUT_S):
            for start in range(0, min(len(wanted), MAX_PEEKED_MAILBOXES), PEEK_BATCH_SIZE):
                await asyncio.gather(
                    *(peek(one.seat) for one in wanted[start : start + PEEK_BATCH_SIZE])
                )
        return tuple(replace(one, oldest=oldest.get(one.seat)) for one in backlogs)

    async def _count_dead(self) -> None:
        """Update the summary of the dead letters.

        Their headers are read only if the counts or the last letter have changed, because that read
        needs a consumer at the broker.
        """
        broker = self._host.broker
        counts = await count_letters(broker)
        counted = counts, await last_letter(broker) if counts.by_seat else None
        if counted != self._counted:
            self._dead_letters = _summary(counts, await letter_heads(broker, COUNTED))
            self._counted = counted


def _summary(counts: Counts, newest: Sequence[LetterHead]) -> DeadLetters | None:
    """Summarise the dead letters for their alarm. Return None if there are none."""
    if counts.since is None or not newest:
        return None
    causes = {cause_of_failure(one.handle, one.at, one.reason) for one in newest}
    return DeadLetters(
        count=sum(counts.by_seat.values()),
        since=counts.since,
        seats=tuple(dict.fromkeys([*(one.handle for one in newest), *counts.by_seat])),
        id=newest[0].id,
        reason=_short(newest[0].reason),
        causes=tuple(sorted(causes)),
    )


@contextlib.asynccontextmanager
async def _best_effort(seconds: float) -> AsyncIterator[None]:
    """Leave the block without an error if the broker fails or the time is up."""
    with contextlib.suppress(BrokerError, TimeoutError):
        async with asyncio.timeout(seconds):
            yield


def _has_mail(mail: Mail, handle: str) -> bool:
    state = mail.get(topics.inbox_of(handle))
    return state is not None and state.waiting + state.in_flight > 0


def _seconds(at: datetime | None) -> float:
    return 0.0 if at is None else at.timestamp()


def _short(reason: str) -> str:
    return redacted(reason)[:MAX_REASON]
