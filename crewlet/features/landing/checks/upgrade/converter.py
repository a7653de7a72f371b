"""Gives each branch of an earlier release the landing that this release would have stored.

A `Landing` is the stored state of one branch on its way to a merge.

| Release | What it has stored |
|---|---|
| up to 0.3.0 | nothing; only its name ties a branch to its item |
| 0.3.1 | an item's `=work` row, and a request to merge that names no landing |
| up to 0.7.0 | a landing, but not that its passed work would be forgotten |
| up to 0.11.0 | a landing, but not which objections its request to merge has quoted |
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime

import structlog
from msgspec.structs import replace

from crewlet.agents.workspaces.git import GitFailed
from crewlet.broker.coordination.store import Conflict
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.errors import SeatBlocked
from crewlet.features.landing.checks.background.leftovers import may_have_outsider_text
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import leftover_rules, rules, sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import Stranded
from crewlet.features.landing.checks.machine.landing import Item, Landing, new_landing
from crewlet.features.landing.checks.machine.transitions import (
    CUT_QUOTE_CHARS,
    timestamped,
    with_objections_shown,
    with_quoted_objections,
)
from crewlet.features.landing.checks.merging.by_hand import is_merged_or_deleted
from crewlet.features.landing.checks.people import colleagues
from crewlet.features.landing.checks.people.requests import asked_merge_of
from crewlet.features.landing.checks.storage.landings import RETENTION, LandingStore
from crewlet.features.landing.checks.upgrade import records
from crewlet.features.landing.checks.upgrade.fields import was_overlooked
from crewlet.features.landing.checks.upgrade.step import SEARCHED, WORK
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.reads.ancestry import OPEN_ITEMS, listed_by
from crewlet.features.work.tracker.results import Detail
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.runs.events import ended_event
from crewlet.turns.runs.state_machine import Run

log = structlog.get_logger(__name__)


class Converter:
    """A landing that has changed since `began` is left alone: another node already serves it."""

    def __init__(self, host: Host, began: datetime) -> None:
        self._host = host
        self._began = began
        self._store = LandingStore(host.store)

    async def run(self) -> bool:
        """Convert all. Return False if a repository did not answer, so that a part is left."""
        host = self._host
        searched = await SEARCHED.keys(host.store)
        for landing in await self._store.scan():
            await self._fill_in(landing, was_searched=landing.seat in searched)
        recorded = await records.by_item(host)
        for run in sorted(await host.runs.all(), key=lambda run: run.opened_at, reverse=True):
            asked = asked_merge_of(run)
            if asked and not asked.landing and await self._is_unhandled(run):
                await self._add(await records.from_request(host, run, asked, recorded))
        for key, branches in recorded.items():
            if item := await read_item(host.state_logs, key):
                for work in branches:
                    repo = self._repo_of(work.seat) or self._repo_of(item.assignee or "")
                    await self._add(await records.from_work(host, item, work, repo))
        is_complete = all(
            [await self._add_named_branches(item) for item in await self._open_items_and_blockers()]
        )
        for table in (WORK, SEARCHED):
            for key in await table.keys(host.store):
                await table.discard(host.store, key)
        return is_complete

    async def _is_unhandled(self, run: Run) -> bool:
        """Whether the request is open, or its answer still waits in the seat's mailbox."""
        if run.request is None or run.request.used_in or not self._repo_of(run.handle):
            return False
        if not run.told or run.end is None:
            return True
        return not await self._host.ledger.worked(run.handle, [ended_event(run, run.end).id])

    async def _fill_in(self, old: Landing, *, was_searched: bool) -> None:
        """Add to a stored landing what its release has not noted.

        `was_searched` says that an earlier release has already looked for the seat's forgotten
        branches: those that passed their check, and that no turn will ask to merge.
        """
        now = self._host.clock.now()
        new = (
            await self._with_quoted_objections(old)
            if old.is_open and old.quoted_objections is None
            else old
        )
        if not was_searched and was_overlooked(new) and now - new.changed_at < RETENTION:
            new = timestamped(leftover_rules.with_unmerged_commit(new), now)
        if await self._is_forgotten_delegated_work(new):
            new = timestamped(
                rules.step(new, Stranded((), may_have_outsider_text(self._host))), now
            )
        if new != old and old.changed_at <= self._began:
            stored, revision = await self._store.read(old.id)
            if stored == old:
                with suppress(Conflict):
                    await self._store.write(old, new, revision)

    async def _with_quoted_objections(self, landing: Landing) -> Landing:
        """Note which objections the open request to merge has quoted, so that it stays valid.

        Their ids are read from the tracker. An old request cut each quotation after
        CUT_QUOTE_CHARS, so a longer objection does not count as shown.
        """
        if not (
            run := landing.request and await self._host.runs.find(landing.seat, landing.request)
        ):
            return landing
        objections = (await read_consent(self._host, landing, exact=False)).objections
        quotes = asked.words if (asked := asked_merge_of(run)) else ()
        shown = [
            one
            for one in objections
            if one.at < run.opened_at and len(one.text) <= CUT_QUOTE_CHARS and _shows(quotes, one)
        ]
        return with_objections_shown(
            with_quoted_objections(replace(landing, quoted_objections=()), shown), run.opened_at
        )

    async def _is_forgotten_delegated_work(self, landing: Landing) -> bool:
        """Whether the work is for a colleague's item, and no turn will ask to merge it."""
        host = self._host
        spec = host.company().workspaces.get(landing.seat)
        is_forgotten = (
            landing.is_unmerged and not landing.left_over_at and landing.state == "passed"
        )
        if not (
            spec and spec.merges and is_forgotten and leftover_rules.is_delegated_work(landing)
        ):
            return False
        if landing.work.verdict != "passed" or not host.is_agent_or_program(landing.seat):
            return False
        if any(
            one.state != "closed" for one in await colleagues.unsettled_questions(host, landing)
        ):
            return False
        return not await is_merged_or_deleted(host, landing)

    async def _open_items_and_blockers(self) -> list[Detail]:
        """Return the items whose branches a turn may need: the open ones, and their blockers."""
        logs = self._host.state_logs
        keys = await listed_by(logs, OPEN_ITEMS)
        items = [item for key in keys if (item := await read_item(logs, key, stale=True))]
        blockers = {one.key for item in items for one in item.blocked_by}.difference(keys)
        return items + [x for key in blockers if (x := await read_item(logs, key, stale=True))]

    async def _add_named_branches(self, item: Detail) -> bool:
        """Store the branch of each seat that has had a turn on the item, and has no landing.

        Return False if a repository cannot be read.
        """
        workspaces = self._host.workspaces()
        seats = {one.seat for one in item.turns if one.tokens or one.outcome == "ack"}
        seats -= {one.seat for one in await self._store.of_item(item.id)} if seats else set()
        for seat in sorted(seats):
            spec = self._host.company().workspaces.get(seat)
            if workspaces is None or spec is None or not spec.repo or spec.per == "seat":
                continue
            try:
                repository = await workspaces.repository(spec)
                conversation = f"{TRACKER}:{item.key}"
                branch, is_used = await workspaces.usual_branch(seat, conversation, repository)
            except (GitFailed, SeatBlocked, OSError) as error:
                log.warning("branch_not_converted", item=item.key, seat=seat, error=str(error))
                return False
            if is_used:
                blank = new_landing(spec.repo, seat, branch)
                is_by_non_assignee = seat not in records.assignees_of(item)
                own = (Item(item.key, item.id),)
                await self._add(
                    replace(
                        blank,
                        items=own,
                        made_for_item=item.id,
                        is_by_non_assignee=is_by_non_assignee,
                    )
                )
        return True

    async def _add(self, new: Landing) -> None:
        """Store a landing that was built from old records, unless the stored one knows more."""
        with suppress(Conflict, UnreadableRow):
            stored, revision = await self._store.read(new.id)
            if stored is not None:
                if stored.changed_at > self._began or not records.replaces(new, stored):
                    return
                new = records.on_top_of(new, stored)
            await self._store.write(stored, timestamped(new, self._host.clock.now()), revision)

    def _repo_of(self, seat: str) -> str:
        spec = self._host.company().workspaces.get(seat)
        return spec.repo if spec else ""


def _shows(quotes: Sequence[str], act: Act) -> bool:
    """Whether an old request with these quotations has shown the act to its approver.

    Release 0.11.0 quoted only the acts that it counted, and more count now. Earlier releases quoted
    nothing, but their request stood below what people had written on the work itself.
    """
    if not quotes:
        return act.is_own
    end = f", {act.at.astimezone(UTC):%Y-%m-%d %H:%M} UTC: {sentences.quote_of(act)}"
    return any(one.startswith(f"{act.by}, ") and one.endswith(end) for one in quotes)
