"""The background task that watches each pull request of a seat, and takes it to its merge.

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
from crewlet.features.landing.checks.machine import pull_inputs
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.checks.merging.controller import LandingController, is_in_turn
from crewlet.features.landing.forge.forges import Forges, reason_of
from crewlet.features.landing.forge.pulls.following import MAX_REASON_CHARS, OpenPullDriver
from crewlet.features.landing.forge.pulls.opening import open_once
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.landing.forge.vendors import times
from crewlet.features.outbound.failure import PostFailed

_ERRORS: Final = (PostFailed, BrokerError, CrewletError, GitFailed, Damaged, OSError)

log = structlog.get_logger(__name__)


class _Situation(NamedTuple):
    """What is watched between two visits. If any of it changes, the next visit comes at once.

    `landing` is None once its pull request has ended. `wakeups` is a
    counter that a webhook or a merge raises.
    """

    landing: Landing | None
    is_in_turn: bool
    wakeups: int


class PullWatcher:
    """Watches one seat's pull requests. It runs while this node has the seat."""

    def __init__(self, forges: Forges, controller: LandingController, lease: SeatLease) -> None:
        self._forges = forges
        self._controller = controller
        self._lease = lease
        self._clock = controller.host.clock

    async def run(self) -> None:
        """Keep one task running for each of the seat's pull requests.

        It relies on the seat's lander (checks/background/lander.py) to load the landings.
        """
        tasks: dict[str, asyncio.Task[None]] = {}
        try:
            while True:
                for id in [id for id, task in tasks.items() if task.done()]:
                    tasks.pop(id).result()  # raises the task's error, if it had one
                for id in filter(self._followed, self._controller.landings.keys() - tasks.keys()):
                    tasks[id] = asyncio.create_task(self._follow(id), name="pull request")
                await asyncio.sleep(times.MIN_READ_GAP_S)
        finally:
            await cancel_and_wait(*tasks.values())

    def _followed(self, id: str) -> Landing | None:
        """Return the landing with this id if its pull request is open or about to be opened."""
        landing = self._controller.landings.get(id)
        return landing if landing and landing.has_pull else None

    async def _follow(self, id: str) -> None:
        """Visit one pull request again and again, until it has ended.

        The wait between visits is longer once its landing has not changed for a while.
        """
        while landing := self._followed(id):
            before = self._situation(landing)
            if self._lease.may_start(self._clock.monotonic()):
                landing = await self._try_visit(landing)
            is_quiet = (
                self._clock.now() - landing.changed_at
            ).total_seconds() > times.QUIET_AFTER_S
            end = self._clock.monotonic() + (times.QUIET_READ_S if is_quiet else times.READ_S)
            while self._clock.monotonic() < end:
                await asyncio.sleep(times.MIN_READ_GAP_S)
                # The visit's own change of the landing is no reason for another visit.
                if self._situation(landing) != before._replace(landing=landing):
                    break

    def _situation(self, landing: Landing) -> _Situation:
        return _Situation(
            self._followed(landing.id), is_in_turn(self._controller, landing), self._forges.wakeups
        )

    async def _try_visit(self, landing: Landing) -> Landing:
        """Visit the pull request, and return its landing. An error is stored there, not raised."""
        try:
            return await self._visit(landing)
        except Stale:
            return landing
        except _ERRORS as error:
            reason = one_line(reason_of(error), MAX_REASON_CHARS)
            is_refusal = isinstance(error, PostFailed) and error.kind != "outage"
            is_lasting = is_refusal or bool(getattr(error, "fix", ""))
        log.warning("pull_request_not_followed", branch=landing.branch, error=reason)
        with suppress(*_ERRORS):
            return await self._controller.apply(
                landing, pull_inputs.Unreachable(reason, is_lasting)
            )
        return landing

    async def _visit(self, landing: Landing) -> Landing:
        if not landing.is_for_forge(self._controller.host.company().workspaces.get(landing.seat)):
            raise Stale("the seat's `workspace` was changed")
        async with self._forges.of(landing.seat) as forge:
            visit = Visit(self._forges, forge, self._controller, landing)
            if visit.pull.state == "wanted":
                await open_once(visit)
            if visit.pull.state == "open":
                await OpenPullDriver(visit).run()
        hold = visit.landing.hold
        if hold is not None and hold.code == "review" and hold != landing.hold:
            log.warning("pull_request_needs_a_person", url=visit.pull.url, waits_for=hold.text)
        return visit.landing
