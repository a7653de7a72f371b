"""The follower is the background task that takes each pull request of a seat to its merge.

It visits them in turn: opening.py opens one, and following.py reads it and acts. It calls no model.
"""

import asyncio
from contextlib import suppress
from typing import Final, NamedTuple

import structlog

from actors.fleet.lease import SeatLease
from actors.ports import BrokerError
from actors.tasks import cancel_and_wait
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.tree import Damaged
from crewlet.errors import CrewletError
from crewlet.features.landing.checks.keeper import Keeper, is_in_turn
from crewlet.features.landing.checks.machine import pull_inputs
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.forge.forges import Forges, reason_of
from crewlet.features.landing.forge.pulls.following import REASON_CHARS, Following
from crewlet.features.landing.forge.pulls.opening import open_once
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.landing.forge.vendors import times
from crewlet.features.outbound.failure import PostFailed

_ERRORS: Final = (PostFailed, BrokerError, CrewletError, GitFailed, Damaged, OSError)

log = structlog.get_logger(__name__)


class _Situation(NamedTuple):
    """What is watched between two visits. If any of it changes, the next visit comes at once.

    `row` is the branch's stored state, or None once its pull request has ended. `news` is a counter
    that a webhook or a merge raises.
    """

    row: Landing | None
    is_in_turn: bool
    news: int


class Follower:
    """The follower of one seat. It runs while this node has the seat."""

    def __init__(self, forges: Forges, keeper: Keeper, lease: SeatLease) -> None:
        self._forges = forges
        self._keeper = keeper
        self._lease = lease
        self._clock = keeper.host.clock

    async def run(self) -> None:
        """Keep one task running for each of the seat's pull requests.

        It relies on the seat's lander (checks/lander.py) to load the rows.
        """
        tasks: dict[str, asyncio.Task[None]] = {}
        try:
            while True:
                for id in [id for id, task in tasks.items() if task.done()]:
                    tasks.pop(id).result()  # raises the task's error, if it had one
                for id in filter(self._followed, self._keeper.rows.keys() - tasks.keys()):
                    tasks[id] = asyncio.create_task(self._follow(id), name="pull request")
                await asyncio.sleep(times.HASTENED_S)
        finally:
            await cancel_and_wait(*tasks.values())

    def _followed(self, id: str) -> Landing | None:
        """Return the row with this id if its pull request is open or about to be opened."""
        row = self._keeper.rows.get(id)
        return row if row and row.has_pull else None

    async def _follow(self, id: str) -> None:
        """Visit one pull request again and again, until it has ended.

        The wait between visits is longer once its row has not changed for a while.
        """
        while row := self._followed(id):
            before = self._situation(row)
            if self._lease.may_start(self._clock.monotonic()):
                row = await self._try_visit(row)
            is_quiet = (self._clock.now() - row.changed_at).total_seconds() > times.QUIET_AFTER_S
            end = self._clock.monotonic() + (times.QUIET_READ_S if is_quiet else times.READ_S)
            while self._clock.monotonic() < end:
                await asyncio.sleep(times.HASTENED_S)
                # The visit's own change of the row is no reason for another visit.
                if self._situation(row) != before._replace(row=row):
                    break

    def _situation(self, row: Landing) -> _Situation:
        return _Situation(self._followed(row.id), is_in_turn(self._keeper, row), self._forges.news)

    async def _try_visit(self, row: Landing) -> Landing:
        """Visit the pull request, and return its row. An error is noted in the row, not raised."""
        try:
            return await self._visit(row)
        except Stale:
            return row
        except _ERRORS as error:
            reason = one_line(reason_of(error), REASON_CHARS)
            is_refusal = isinstance(error, PostFailed) and error.kind != "outage"
            is_lasting = is_refusal or bool(getattr(error, "fix", ""))
        log.warning("pull_request_not_followed", branch=row.branch, error=reason)
        with suppress(*_ERRORS):
            return await self._keeper.apply(row, pull_inputs.Unreachable(reason, is_lasting))
        return row

    async def _visit(self, row: Landing) -> Landing:
        if not row.is_for_forge(self._keeper.host.company().workspaces.get(row.seat)):
            raise Stale("the seat's `workspace` was changed")
        async with self._forges.of(row.seat) as forge:
            visit = Visit(self._forges, forge, self._keeper, row)
            if visit.pull.state == "wanted":
                await open_once(visit)
            if visit.pull.state == "open":
                await Following(visit).run()
        hold = visit.row.hold
        if hold is not None and hold.code == "review" and hold != row.hold:
            log.warning("pull_request_needs_a_person", url=visit.pull.url, waits_for=hold.text)
        return visit.row
