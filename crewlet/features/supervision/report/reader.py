"""Builds `crewlet report` from the node's records: the tracker, the history and the store.

No model is asked. The parts of the report are read concurrently, each with its own time limit. A
`Need` is one row of the report's list `needs_you`.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from msgspec.structs import asdict, replace

from crewlet.broker.delayed_events import has_lost_since
from crewlet.common.redaction import redacted
from crewlet.company import Company
from crewlet.company.sections.budget import MICRO
from crewlet.events import Event, decode, types
from crewlet.events.bodies import BackupRequested, WorkChecked
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.stalls import rules, survey
from crewlet.features.landing.stalls.seats import ITSELF
from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.features.monitoring.alarms import Alarm
from crewlet.features.monitoring.alarms.feature import NodeAlarms, alarms_of_fleet
from crewlet.features.people.outsiders.first_time import FirstTimes
from crewlet.features.supervision.report import answers, endings, needs, removed, text, withheld
from crewlet.features.supervision.report.branches import unmerged_branches
from crewlet.features.supervision.report.crashes import crashes_since
from crewlet.features.supervision.report.finished import finished, last_checks, merge_of
from crewlet.features.supervision.report.results import CompanyReport, Need, ReportCoverage, Waiting
from crewlet.features.work.schedule.events import MISSED, count_missed
from crewlet.features.work.schedule.guard import count_skipped
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.reads.progress import (
    CLOSED,
    MAX_CLOSED,
    Closed,
    OpenItem,
    OpenItems,
    Part,
    Since,
)
from crewlet.framework.domains.seats import is_agent
from crewlet.framework.feature import Host
from crewlet.framework.merge_states import merge_states_among
from crewlet.framework.todo import Todo, has_lost_its_seat, open_requests
from crewlet.framework.unfinished import UnfinishedStore
from crewlet.sources.native import TRACKER
from crewlet.storage.event_store.rows import micros
from crewlet.storage.history.answers import Coverage
from crewlet.storage.history.arguments import EventsArgs, SpendArgs
from crewlet.storage.history.wire import NO_BODY
from crewlet.turns.runs.publication import MERGE

PART_TIMEOUT_S: Final = 10.0
"""How long the reading of one part of the report may take."""

QUESTIONS_TIMEOUT_S: Final = 1.0
"""The time limit of `questions_on_items`."""
BACKUP_EVERY: Final = timedelta(days=7)
MAX_EVENTS: Final = 5000
MAX_ITEMS: Final = 100
"""The most items of each kind in `needs_you`, and of each code in `stuck` and `working`."""

_QUESTIONS: Final = ("question", "asked")

_ITEM_ORDER: Final = {"asked": 1, "review": 2, "assigned": 3, "unassigned": 4, "stalled": 5}
"""The order of items in `needs_you`, after requests and alarms. Scripts rely on it in `todo`."""

_WAITS_FOR_ITEMS: Final = ("blocked", "parts")
"""The codes of an item that waits for other items."""
_ENDS_BY_ITSELF: Final = ("ask", "run", "check", "unread", "forge")
"""The codes of waits that end without a person."""


class Reader:
    """Fills one report. A part that cannot be read is named in its `coverage`."""

    def __init__(self, host: Host, since: datetime) -> None:
        company = host.company()
        limits = (limit for one in company.budgets if one.kind == "company" for limit in one.limits)
        daily = (
            one.ceiling / MICRO for one in limits if (one.period, one.measure) == ("day", "USD")
        )
        self._host = host
        self._history = host.vitals.history.uncounted()
        self._listed: Counter[str] = Counter()
        self.alarms: list[Alarm] = []
        self.report = CompanyReport(
            company=company.name,
            timezone=company.timezone,
            since=since,
            until=host.clock.now(),
            budget_usd=next(daily, None),
            coverage=ReportCoverage(),
        )

    @property
    def _notices_since(self) -> datetime:
        """The time from which rows that only inform are shown. No answer ever removes those.

        It is the start of the report's period, or a day ago if that is earlier.
        """
        return min(self.report.since, self.report.until - timedelta(days=1))

    async def read(self, *, person: str = "", history: bool = True) -> CompanyReport:
        """Read and return the report.

        With `person`, it lists the items that wait for that human seat, and otherwise those of all
        humans. Without `history`, it has only the present state, and nothing on the past period.
        """
        past = {"done": self._read_closed_items, "cost": self._cost, "backup": self._backup}
        past |= {
            "crashes": self._crashes,
            "merges": self._merges,
            "schedules": self._read_skipped_fires,
        }
        past |= {"revision": self._read_undone_revision, "answers": self._read_schedule_answers}
        parts = (self._read_part(name, read()) for name, read in past.items() if history)
        await asyncio.gather(self._read_present_state(person), *parts)
        self.report.answers.sort(key=lambda one: (one.schedule, one.at, one.seat))
        return self.report

    async def _read_present_state(self, person: str) -> None:
        """Fill in the present state: what needs a person, what is stuck and what is in work."""
        host = self._host
        reading_requests = open_requests(
            host.runs, host.broker, host.vitals.todo(), host.disabled.known
        )
        requests, (items, facts), _, notices, branches, removed_seats = await asyncio.gather(
            self._read_part("requests", reading_requests),
            self._read_open_items(),
            self._read_part("alarms", self._alarms()),
            self._notices(),
            self._read_part("branches", unmerged_branches(host, self._notices_since)),
            self._read_part("removed seats", host.vitals.removed_seats()),
        )
        self.alarms = [
            one for one in self.alarms if not (facts and needs.is_about_to_end(one, facts))
        ]
        self.report.stuck += [
            Waiting(seat=one.seat, code=one.code, text=one.text, since=one.since, fix=one.fix)
            for one in self.alarms
        ]
        # Requests come first. `covered` has the conversations that already have a row for one, so
        # that their items are not listed a second time.
        by_conversation = {needs.conversation_of(one): one for one in items}
        rows = self.report.needs_you
        by_former_key = {f"{TRACKER}:{key}": one for one in items for key in one.former_keys}
        request_rows = list(
            _request_rows(requests or (), by_conversation | by_former_key, host.company())
        )
        rows += (
            await self._read_part("merges to approve", self._with_causes(request_rows))
            or request_rows
        )
        covered = {row.conversation for row in rows if row.kind != "lesson"}
        covered |= {
            needs.conversation_of(by_former_key[name]) for name in covered & by_former_key.keys()
        }
        rows += needs.of_seats(facts) if facts else ()
        rows += [row for alarm in self.alarms if (row := needs.of_alarm(alarm, rows))]
        rows += notices
        rows += branches or ()
        rows += removed.of_seats(removed_seats or (), self.report.until)
        humans = {seat.handle for seat in host.company().seats if not seat.is_agent}
        people = {person, *host.disabled.known} if person else humans
        unmerged = await self._read_part("items", self._unmerged(items)) or ()
        for conversation, open_item in by_conversation.items():
            row = needs.of_item(open_item, people, facts, host.company())
            row = row and removed.to_reassign(row, host.company(), unmerged)
            if row is not None and not (
                row.kind in ("review", "unassigned") and conversation in covered
            ):
                if self._has_room(f"needs {row.kind}"):
                    rows.append(row)
            elif facts and conversation not in covered and open_item.item.state in OPEN_STATES:
                self._add_waiting(open_item, facts)
        rows[:] = await self._with_automerge(rows)
        rows.sort(key=lambda row: _ITEM_ORDER.get(row.kind, 0))
        self._mark_moving(items)

    async def _with_automerge(self, rows: Sequence[Need]) -> list[Need]:
        """Add to each question on an item the person whose `automerge` an answer would cancel."""
        keys = [row.item["key"] if row.item and row.kind in _QUESTIONS else "" for row in rows]
        source = merge_states_among(self._host.provided())
        states = await source.of([*filter(None, keys)]) if source and any(keys) else {}
        return [
            replace(row, automerge=states[key].automerge) if key in states else row
            for row, key in zip(rows, keys, strict=True)
        ]

    async def _with_causes(self, rows: Sequence[Need]) -> list[Need]:
        """Add to each request for a merge why it needs a person, as its `fix`.

        The request has the check's result only as one text, so the causes come from its landing.
        """
        if all(row.tool != MERGE for row in rows):
            return list(rows)
        causes = {
            (one.seat, one.request): f"{one.check.doubt} {one.check.obstacle}".strip()
            for one in await LandingStore(self._host.store).open()
            if one.check is not None
        }
        return [replace(row, fix=causes.get((row.handle, row.id), row.fix)) for row in rows]

    async def _notices(self) -> list[Need]:
        """Return the rows that only inform: tasks that ended badly, and withheld tools."""
        unfinished, withheld_tools = await asyncio.gather(
            self._read_part("unfinished tasks", self._unfinished()),
            self._read_part("withheld tools", self._withheld()),
        )
        return [*(unfinished or ()), *(withheld_tools or ())]

    async def _unfinished(self) -> list[Need]:
        tallies = await UnfinishedStore(self._host.store).by_seat()
        rows = (endings.row_of(handle, one, self._notices_since) for handle, one in tallies.items())
        return list(filter(None, rows))

    async def _withheld(self) -> list[Need]:
        firsts = await FirstTimes(self._host).since(self._notices_since)
        return [withheld.row_of(handle, first) for handle, first in firsts.items()]

    async def _unmerged(self, items: Sequence[OpenItem]) -> set[str]:
        """Return the keys of the items whose merge has begun.

        They matter only if an assignee has left the company, so the set is empty otherwise.
        """
        if not any(removed.has_left(self._host.company(), one.item.assignee) for one in items):
            return set()
        landings = await LandingStore(self._host.store).open()
        begun = (
            landing
            for landing in landings
            if landing.requests or landing.has_pull or landing.is_under_way
        )
        return {key for landing in begun for key in landing.keys}

    def _mark_moving(self, items: Sequence[OpenItem]) -> None:
        """Set `moves` on the stuck rows that will go on without a person.

        If A waits for B, and an agent works on B, then A moves. So does an item that waits for A.
        """
        report = self.report
        awaited = {one.item.key: {*one.item.waits_for, *one.parts} for one in items}
        waiting_for_items = {row.key for row in report.stuck if row.code in _WAITS_FOR_ITEMS}
        moving = {row.key for row in report.working}
        moving |= {row.key for row in report.stuck if row.code in _ENDS_BY_ITSELF}
        while newly_moving := {key for key in waiting_for_items - moving if awaited[key] <= moving}:
            moving |= newly_moving
        report.stuck = [replace(row, moves=row.key in moving) for row in report.stuck]

    async def _read_open_items(self) -> tuple[Sequence[OpenItem], rules.Facts | None]:
        """Return the open items, and the facts about their seats if those can be read."""
        found = await self._read_part("items", survey.open_items(self._host)) or OpenItems([])
        self.report.coverage.omitted += found.omitted
        facts = await self._read_part("seats", survey.facts_about(self._host, found.items))
        items = await self._read_part("items", self._without_finished_reviews(found.items))
        return found.items if items is None else items, facts

    async def _without_finished_reviews(self, items: Sequence[OpenItem]) -> Sequence[OpenItem]:
        """Drop the items in review that have been closed since they were read.

        The facts no longer have the branch of such an item, so it would seem to need a person.
        """
        in_review = {one.id for one in items if one.item.state == "review"}
        still_open = (await survey.open_items(self._host)).items if in_review else ()
        closed = in_review.difference(one.id for one in still_open)
        return [one for one in items if one.id not in closed]

    def _add_waiting(self, open_item: OpenItem, facts: rules.Facts) -> None:
        """List an open item that needs no person under `working` or `stuck`."""
        item = open_item.item
        wait = rules.shown_wait(open_item, facts)
        if self._has_room(wait.code):
            is_moving = wait.code in ("working", "queued", "forge")
            rows = self.report.working if is_moving else self.report.stuck
            row = Waiting(seat=item.assignee or "", **asdict(wait), since=open_item.active)
            rows.append(replace(row, key=item.key, title=item.title))

    def _has_room(self, kind: str) -> bool:
        """Count one more row of this kind, and return whether it is within MAX_ITEMS."""
        self._listed[kind] += 1
        if self._listed[kind] > MAX_ITEMS:
            self.report.coverage.omitted += 1
        return self._listed[kind] <= MAX_ITEMS

    async def _alarms(self) -> None:
        self.alarms, silent = await alarms_of_fleet(self._host.use(NodeAlarms), ITSELF)
        if silent:
            self._mark_incomplete("alarms", f"no answer from {', '.join(silent)}")

    async def _read_closed_items(self) -> None:
        """Fill in the items that were closed in the period, with the results of their checks."""
        if not survey.has_tracker(self._host):
            return
        since = Since(at_us=micros(self.report.since))
        closed = await survey.read_tracker(self._host, CLOSED, since)
        self.report.coverage.omitted += closed.omitted
        if not closed.items:
            return
        self.report.answers += answers.of_goals(closed.items)
        items: list[Closed | Part] = [*closed.items]
        items += [part for item in closed.items for part in item.parts]
        # An item may be accepted days after its check.
        first = min(item.opened for item in items)
        events = await self._read_part("checks", self._events("checks", WorkChecked.TYPE, first))
        landings = await self._read_part(
            "checks", self._landings({one.key: one.id for one in items})
        )
        checks = last_checks([event.read(WorkChecked) for event in events or ()], landings or {})
        is_known = "checks" not in self.report.coverage.missing
        company = self._host.company()
        self.report.done = [
            finished(item, checks, is_known=is_known, is_by_agent=is_agent(company, item.opened_by))
            for item in closed.items
        ]

    async def _read_schedule_answers(self) -> None:
        self.report.answers += await answers.of_schedules(self._host, self.report.since)

    async def _landings(self, ids: Mapping[str, str]) -> dict[str, Landing]:
        """Return each item's latest landing that has a check's result.

        `ids` maps keys to item ids.
        """
        store = LandingStore(self._host.store)
        found = {}
        for key, id in ids.items():
            if landings := [landing for landing in await store.of_item(id) if landing.check]:
                found[key] = landings[0]
        return found

    async def _merges(self) -> None:
        report = self.report
        landings = await LandingStore(self._host.store).merged_since(report.since, report.until)
        undone = await self._undone_merges() if landings else {}
        report.merges = [
            merge_of(landing, undone.get(landing.merge.commit if landing.merge else "", ""))
            for landing in landings[-MAX_CLOSED:]
        ]
        report.coverage.omitted += len(landings) - len(report.merges)

    async def _undone_merges(self) -> dict[str, str]:
        """Return, by commit, who undid each merge that was undone in the period, and why."""
        found = {}
        for one in await LandingStore(self._host.store).undone():
            if one.at >= self.report.since:
                item = await read_item(self._host.state_logs, one.key, stale=True)
                found[one.commit] = item.undone.text if item and item.undone else "undone"
        return found

    async def _cost(self) -> None:
        window = SpendArgs(since=self.report.since, until=self.report.until)
        spend = await self._history.spend(window)
        self.report.cost_usd = spend.total.cost_usd
        self.report.unpriced_requests = spend.total.unpriced_rounds
        self.report.guessed_requests = spend.total.guessed_rounds
        self._check_coverage("cost", spend.coverage)
        if await has_lost_since(self._host.store, self.report.since):
            self._mark_incomplete(
                "cost", "a full disk has lost events; `crewlet budget ls` has all costs"
            )

    async def _backup(self) -> None:
        """Set `backup_overdue` unless a complete backup was made within BACKUP_EVERY.

        If the history has no finished backup, the time that the state logs have noted decides,
        because the event may no longer be kept.
        """
        since = self.report.until - BACKUP_EVERY
        events = await self._events("", BackupRequested.TYPE, since)
        backups = [event.read(BackupRequested) for event in events]
        if finished := [one for one in backups if one.finished]:
            self.report.backup_overdue = all(one.missing for one in finished)
            return
        noted = await self._host.use(NodeRetention).rows.backed_up_at()
        self.report.backup_overdue = noted is None or noted < since

    async def _read_skipped_fires(self) -> None:
        self.report.skipped_fires = await count_skipped(self._history, self.report.since)
        found = await self._events("", types.SCHEDULED_TASK_FIRED, self.report.since, MISSED)
        self.report.missed_fires = count_missed(found)

    async def _read_undone_revision(self) -> None:
        self.report.undone_revision = await self._host.revisions.undone(self.report.since)

    async def _crashes(self) -> None:
        """Fill in the crashes of nodes, which show as a start without a stop before it."""
        events = await self._events("", "org_*", None)
        # Operators' acts are many, and matter only to explain what looks like a crash.
        if crashes_since(self.report.since, events):
            events += await self._events("", types.OPERATOR_ACTED, None)
        self.report.crashes = crashes_since(self.report.since, events)

    async def _events(
        self, part: str, kind: str, since: datetime | None, word: str = ""
    ) -> list[Event]:
        """Return the events of the type `kind` that contain `word`, oldest first.

        If some could not be read, `part` is marked as incomplete. With `part=""`, gaps are ignored.
        """
        args = EventsArgs(type=kind, since=since, text=word)
        page = await self._history.details(args, MAX_EVENTS, refill_suffices=True)
        if part:
            self._check_coverage(part, page.coverage)
            if page.cursor:
                self._mark_incomplete(part, f"only the last {len(page.rows):,} were read")
        return [decode(bytes(row.event)) for row in reversed(page.rows) if row.event != NO_BODY]

    async def _read_part[T](self, name: str, read: Awaitable[T]) -> T | None:
        """Await the read of one part. If it fails or is too slow, note that and return None."""
        try:
            async with asyncio.timeout(PART_TIMEOUT_S):
                return await read
        except survey.UNREADABLE as error:
            self._mark_incomplete(name, str(error) or f"no answer within {PART_TIMEOUT_S:.0f} s")
            return None

    def _check_coverage(self, part: str, coverage: Coverage) -> None:
        """Mark `part` as incomplete if a node was missing from a read of the history."""
        if not coverage.complete:
            self._mark_incomplete(
                part, "; ".join(f"{n.id}: {n.error}" for n in coverage.nodes if n.error)
            )

    def _mark_incomplete(self, part: str, reason: str) -> None:
        """Mark `part` of the report as incomplete, for this reason."""
        self.report.coverage.complete = False
        self.report.coverage.missing[part] = redacted(reason)


def _request_rows(
    requests: Sequence[Todo], items: Mapping[str, OpenItem], company: Company
) -> Iterator[Need]:
    """Turn open requests into rows of the report.

    Those of a removed seat are left out. They appear in that seat's row, or in those of their
    items.
    """
    return (needs.of_request(row, items) for row in requests if not has_lost_its_seat(row, company))


async def questions_on_items(host: Host, handle: str) -> list[Todo]:
    """Return the questions to people on a seat's items, each with its words as `text`."""
    try:
        async with asyncio.timeout(QUESTIONS_TIMEOUT_S):
            found = await survey.open_items(host)
    # `crewlet why` calls this, and must still answer when a part of the node does not work.
    except survey.UNREADABLE:
        return []
    humans = {seat.handle for seat in host.company().seats if not seat.is_agent}
    own = (one for one in found.items if one.item.assignee == handle)
    rows = (needs.of_item(one, humans, None, host.company()) for one in own)
    asked = [row for row in rows if row is not None and row.kind == "asked"]
    return [replace(row, text=text.short(row.question)) for row in asked[:MAX_ITEMS]]
