"""Sends the notices of open requests, reminds people and lets requests expire.

A request asks a person for an approval or an answer, and is stored as a `Run`. The node that owns
the asking seat does this work, from the stored runs alone, so another node continues it if the seat
moves. A seat without an open request has no asyncio task here.
"""

import asyncio
from collections.abc import Iterable
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import structlog

from actors.tasks import cancel_and_wait
from crewlet.common.chores import Chore
from crewlet.features.approvals.answers import decide
from crewlet.features.approvals.notify import Notifier
from crewlet.framework.feature import Host
from crewlet.turns.pacing.waking import wait_by_both_clocks
from crewlet.turns.runs.repeats import asking_about, budget_increase_in, is_repeat
from crewlet.turns.runs.request import Request, Verdict
from crewlet.turns.runs.state_machine import Notified, Run, command_for

RETRY_S: Final = 5.0
"""The wait after a store or broker error, and while another node owns the seat."""

RESEND_S: Final = 60.0
"""The wait after a notice that reached no person."""

MAX_SLEEP_S: Final = 60.0
"""The longest sleep, because a revision may change the time between reminders."""

MAX_CHECKS_OWNED_ELSEWHERE: Final = 12
"""How often another node may be seen to own a seat before its task ends.

One check is not enough, because a seat is loaded a moment before this node sees its own lease.
"""

MAX_DOUBLINGS: Final = 5
"""How often the wait between two reminders is doubled at most."""

log = structlog.get_logger(__name__)


def notice_due(run: Run, request: Request, remind_s: float) -> datetime | None:
    """When the next notice is due; None if there is none. The first is tried until it is sent."""
    if request.notified_at is None:
        return run.opened_at
    if not request.notices:
        return request.notified_at + timedelta(seconds=RESEND_S)
    return request.notified_at + wait_after(request.notices, remind_s) if remind_s else None


def wait_after(notices: int, remind_s: float) -> timedelta:
    """Return the wait for the next reminder, once this many `notices` were sent."""
    return timedelta(seconds=remind_s * 2 ** min(notices - 1, MAX_DOUBLINGS))


class ReminderSender:
    """Has one task for each seat of this node that has an open request."""

    def __init__(self, host: Host, notifier: Notifier) -> None:
        self._host = host
        self._notifier = notifier
        self._tasks: dict[str, tuple[asyncio.Task[None], asyncio.Event]] = {}
        self._stopped = False

    def watch(self, handle: str) -> None:
        """Look at the seat's requests now, and until none is left."""
        if handle in self._tasks:
            self._tasks[handle][1].set()
        elif not self._stopped:
            changed = asyncio.Event()
            self._tasks[handle] = (asyncio.create_task(self._watch(handle, changed)), changed)

    async def stop(self) -> None:
        self._stopped = True
        await cancel_and_wait(*(task for task, _ in self._tasks.values()))

    async def _watch(self, handle: str, changed: asyncio.Event) -> None:
        serve = partial(self._serve_requests, handle, changed)
        chore = Chore(
            f"requests {handle}", serve, RETRY_S, runs_until_cancelled=True, ends_on_success=True
        )
        try:
            await self._host.chores.run(chore)
        finally:
            del self._tasks[handle]

    async def _serve_requests(self, handle: str, changed: asyncio.Event) -> None:
        """Look after the seat's requests until none is left, or the seat has moved away."""
        elsewhere = 0
        node_id = self._host.node_id
        while runs := [
            run for run in self._host.runs.of(handle, waits=False) if run.request is not None
        ]:
            changed.clear()
            owner = self._host.fleet.owner_of(handle)
            elsewhere = 0 if owner in (None, node_id) else elsewhere + 1
            if elsewhere > MAX_CHECKS_OWNED_ELSEWHERE:
                return  # `watch` is called again if the seat returns
            waits = [await self._serve_request(run) for run in runs if owner == node_id]
            await wait_by_both_clocks(self._host.clock, min(waits, default=RETRY_S), changed)

    async def _serve_request(self, run: Run) -> float:
        """Do what is due, and return the seconds until the next check."""
        request = run.request
        now = self._host.clock.now()
        assert request is not None
        if run.end is not None:
            # The call that stored the verdict publishes it. This is for the case that it failed.
            if (now - run.end.at).total_seconds() >= RETRY_S:
                await self._host.runs.finish(run)
            return RETRY_S
        if request.expires_at is not None and request.expires_at <= now:
            await decide(self._host.runs, run, Verdict(answer="expired", at=now))
            return 0.0
        if increase := budget_increase_in(run):
            same = asking_about(increase, await self._host.runs.all())
            if verdict := _verdict_on_another(run, same):
                await decide(self._host.runs, run, verdict)
                return RETRY_S
            if is_repeat(run, same):  # people are asked only by the oldest request
                return RETRY_S
        due = notice_due(run, request, self._host.company().approvals.remind_s)
        if due is not None and due <= now:
            await self._notify(run, request)
            return 0.0
        moments = (moment for moment in (due, request.expires_at) if moment is not None)
        return min(
            [MAX_SLEEP_S, *(max(0.01, (moment - now).total_seconds()) for moment in moments)]
        )

    async def _notify(self, run: Run, request: Request) -> None:
        """Send a notice, and record it afterwards. So a crash may repeat one, but loses none."""
        results = await self._notifier.send(run, request)
        error = "; ".join(filter(None, results))[:500]
        # `results` has an error or '' for each way that was tried. A first notice that has failed
        # in all of them is not counted, so that it is tried again.
        unsent = bool(results) and all(results) and not request.notices
        if not results:
            error = "the seat cannot post in this conversation, and there is no `notify:` command"
        log.info("person_asked", seat=run.handle, answer_with=command_for(run))
        if results and error:
            log.warning("person_not_notified", seat=run.handle, run=run.run_id, error=error)
        number = 0 if unsent else request.notices + 1
        await self._host.runs.apply(run, Notified(number, self._host.clock.now(), error))


def _verdict_on_another(run: Run, same: Iterable[Run]) -> Verdict | None:
    """Return the answer that a request for the same increase has got since `run` was opened."""
    for other in same:
        verdict = other.request.verdict if other.request else None
        # A request is also refused when its own item is closed, which leaves the others open.
        if verdict and verdict.at > run.opened_at and not verdict.is_withdrawal:
            return verdict
    return None
