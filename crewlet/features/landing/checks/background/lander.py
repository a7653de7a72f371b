"""The lander is the background task that merges a seat's approved branches outside its turns.

It also checks work again when its hold has ended, and withdraws work whose item is gone. It runs
while the node has the seat.

The branches' stored landings are its queue, so a restart needs no recovery. It calls no model, so
it runs also while its seat is paused or has no budget.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

import structlog

from actors.fleet.lease import Fenced, SeatLease
from actors.ports import BrokerError
from actors.retry import level_of
from actors.tasks import cancel_and_wait
from crewlet.agents.job import Job
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.tree import Damaged
from crewlet.common.chores import Chore
from crewlet.errors import CrewletError
from crewlet.features.landing.checks.background.leftovers import LeftoverFinder, has_mail, is_idle
from crewlet.features.landing.checks.consent import answers
from crewlet.features.landing.checks.consent.hints import post_on_items
from crewlet.features.landing.checks.consent.watch import LineageWatch
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.git.runner import Tips
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import inputs, pull_inputs, retries
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, PAUSED, Fixer, Landing
from crewlet.features.landing.checks.machine.verdict import CheckResult, one_line
from crewlet.features.landing.checks.merging.by_hand import MergesByHand
from crewlet.features.landing.checks.merging.controller import LandingController, is_in_turn
from crewlet.features.landing.checks.merging.merger import Merger
from crewlet.features.landing.checks.merging.moves import apply_moves_back
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.turn import reviewer
from crewlet.features.landing.checks.turn.claims import can_fix_failures
from crewlet.framework.feature import Host
from crewlet.turns.contract.turn import SeatView

ROUND_EVERY_S: Final = 2.0
"""The wait between two rounds, unless a landing changes earlier."""

FULL_ROUND_EVERY_S: Final = 30.0
"""How often the landings are reloaded, the idle ones are examined, and the bases are fetched."""

WAIT_AFTER_HOLD_S: Final = 10.0
"""The wait after a hold has ended. That usually wakes the agent, and its turn should go first."""

RETRY_WAITS_S: Final = (5.0, 10.0, 30.0, 60.0, 120.0, *[300.0] * 11)
"""The waits after errors such as an unreachable repository. After that hour a person is asked."""

MAX_CONCURRENT_RECHECKS: Final = 2
"""How many of a seat's branches that are not yet approved may be checked at once."""

_IDLE_STATES: Final = ("pushed", "passed", "declined", "submitted")
"""The states in which a landing is examined only every FULL_ROUND_EVERY_S."""

_ERRORS: Final = (BrokerError, CrewletError, GitFailed, Damaged, OSError)

log = structlog.get_logger(__name__)


class Lander:
    """The lander of one seat.

    `_tasks` has the running check or merge of each landing. `_hold_ended_at` has, for each held
    landing, since when its hold has been seen to be over.
    """

    def __init__(self, controller: LandingController, lease: SeatLease) -> None:
        self._controller = controller
        self._host = controller.host
        self._seat = controller.seat
        self._lease = lease
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._hold_ended_at: dict[str, float] = {}
        self._loaded_at = 0.0
        self._has_watched = False
        self._lineage_watch = LineageWatch(controller)
        self._rechecks = asyncio.Semaphore(MAX_CONCURRENT_RECHECKS)

    async def run(self) -> None:
        await self._controller.load()

        await answers.apply_published(self._controller)
        self._loaded_at = self._now()
        # This runs separately from `_run_round`, so that a slow fetch delays no person's answer.
        watch = partial(
            self._watch_bases, MergesByHand(self._controller), LeftoverFinder(self._controller)
        )
        bases = Chore(f"bases {self._seat}", watch, FULL_ROUND_EVERY_S)
        rounds = Chore(
            f"landings {self._seat}", self._run_round, ROUND_EVERY_S, wake=self._controller.changed
        )
        watching = self._host.chores.create_task(bases)
        try:
            await self._host.chores.run(rounds)
        finally:
            await cancel_and_wait(watching, *self._tasks.values())

    async def _watch_bases(self, merges: MergesByHand, leftovers: LeftoverFinder) -> None:
        """Look for work that a person has merged by hand, and for work that was left over."""
        # The first call skips this, because the lander may still have to finish a merge of its own.
        if self._has_watched:
            with self._logging_errors(), suppress(Fenced):  # the lander is about to be stopped
                await merges.record_merges()
        self._has_watched = True
        with self._logging_errors(), suppress(Fenced):
            await leftovers.sweep()

    async def _run_round(self) -> None:
        """Do one round: take people's answers, and move each open branch on.

        Every FULL_ROUND_EVERY_S the round is a full one. It then reloads the landings, and also
        examines the idle ones.
        """
        landings = self._controller.landings
        if is_full := self._now() - self._loaded_at >= FULL_ROUND_EVERY_S:
            self._loaded_at = self._now()
        with self._logging_errors():
            if is_full and landings:
                await self._controller.load()
                await answers.apply_from_mailbox(self._controller)
            await answers.apply_new_answers(self._controller)
        for landing in list(landings.values()):
            if is_full or landing.effects or landing.moves or landing.state not in _IDLE_STATES:
                with self._logging_errors():
                    await self._take_next_step(landing, is_full=is_full)
        for landing in list(landings.values()) if is_full else ():
            with self._logging_errors():
                await post_on_items(self._host, landing)
        self._hold_ended_at = {
            id: since for id, since in self._hold_ended_at.items() if id in landings
        }
        for id, task in self._tasks.items():
            if id not in landings or landings[id].state in ("pushed", "declined"):
                task.cancel()  # the work was sent back, refused or ended, so its check is useless

    async def _take_next_step(self, landing: Landing, *, is_full: bool) -> None:
        """Do the next step for one branch. After its pending effects, the first case applies:

        - Its workspace, its repository, its check or an item is gone: withdraw it.
        - People have written since the approval: pass their comments to the landing.
        - It waits for a person, or its request has expired: update the request with what people
          have done since. If an item holds waiting work, store that hold instead.
        - It waits for the seat's reviewer: take the review's verdict, if there is one.
        - It is due: start a task for its check and merge.
        """
        controller = self._controller
        if landing.effects:
            landing = await controller.apply(landing)
        spec = self._host.company().workspaces.get(self._seat)
        if landing.has_pull and not landing.is_for_forge(spec):
            landing = await controller.apply(landing, pull_inputs.PullDetached())
        if landing.state in ENDED_STATES:
            return
        landing = await self._apply_moves_back(landing)
        is_moved = spec is not None and not is_same_repo(self._host, spec.repo, landing.repo)
        if spec is None or is_moved or (landing.check and not spec.check):
            await controller.apply(landing, inputs.Withdrawn())
        elif lost := await self._lost_items(landing):
            await controller.apply(landing, inputs.Withdrawn(lost))
        elif consent := await self._consent_that_voids_approval(landing):
            await controller.apply(landing, inputs.ActsRead(consent))
        elif landing.state == "waiting":
            if not await self._store_hold(landing):
                await self._lineage_watch.refresh_request(landing, spec.merge, is_full=is_full)
        elif landing.state == "declined" and not landing.stopped_by:  # its request has expired
            await self._lineage_watch.refresh_request(
                landing, spec.merge, is_full=bool(landing.items)
            )
        elif (review := landing.open_review) and review.reviewer == spec.reviewer:
            if finished_review := await reviewer.verdict_on(self._host, landing, review):
                rounds = (
                    spec.check_retries if can_fix_failures(self._host.company(), self._seat) else 0
                )
                await controller.apply(landing, inputs.Reviewed(finished_review, rounds))
                controller.changed.set()
        elif landing.id not in self._tasks and await self._is_due(landing, is_full=is_full):
            self._start(landing)

    async def _consent_that_voids_approval(self, landing: Landing) -> Consent | None:
        """Return what people have done if that voids the landing's approval.

        With an open pull request, the task that reads the forge does this.
        """
        if landing.approval is None or (landing.pull is not None and landing.pull.state == "open"):
            return None
        consent = await read_consent(self._host, landing, exact=False)
        return consent if consent.act_that_voids(landing.approval) else None

    async def _apply_moves_back(self, landing: Landing) -> Landing:
        """Apply the moves of its items back to `todo` or `doing`, except a running turn's own."""
        if landing.moves:
            async with self._controller.locked(landing) as apply:
                # Get the current landing: a turn may have claimed it since the round began.
                landing = await apply(None)
                for move in () if is_in_turn(self._controller, landing) else landing.moves:
                    landing = await apply(inputs.MovedBack(move))
        return await apply_moves_back(self._controller, landing)

    async def _lost_items(self, landing: Landing) -> tuple[str, ...]:
        """Return the keys of the branch's items that were closed or taken from the seat.

        An up-to-date (`exact`) read costs a write to the tracker's log. So it is made only to
        confirm a cheap one.
        """
        if not await HoldFinder(self._host, self._seat, exact=False).lost_items(landing):
            return ()
        return await HoldFinder(self._host, self._seat, exact=True).lost_items(landing)

    async def _store_hold(self, landing: Landing) -> bool:
        """If an item holds the work, as with an open question, store that and return True."""
        hold = await HoldFinder(self._host, self._seat, exact=False).hold_on_items(landing)
        if hold is not None:
            async with self._controller.locked(landing) as apply:
                if self._controller.landings.get(landing.id) == landing:
                    # Otherwise a turn has changed the landing, and may have read the comment.
                    await apply(inputs.Held(hold))
        return hold is not None

    async def _is_due(self, landing: Landing, *, is_full: bool) -> bool:
        """Whether the lander should check or merge this branch now.

        An approved branch is due unless its turn merges it. Any other waits while a turn runs in
        its conversation. A failed one is due only if the base was the cause.
        """
        if landing.state == "approved":
            return not landing.in_turn
        turns = self._host.turns.all_of(self._seat)
        if any(turn.conversation == landing.last_turn.conversation for turn in turns):
            self._hold_ended_at.pop(landing.id, None)
            return False
        if landing.state == "reviewing":
            return True
        if landing.state == "held":
            return await self._has_hold_ended(landing)
        if landing.state != "failed" or landing.check is None or landing.check.reason != "base":
            return False
        return is_full or retries.is_setup_due(landing, self._host.clock.now())

    async def _has_hold_ended(self, landing: Landing) -> bool:
        """Whether the hold has ended, and no turn is going to take up the work."""
        since = self._hold_ended_at.setdefault(landing.id, self._now())
        if hold := await HoldFinder(self._host, self._seat, exact=False).hold_on_items(landing):
            del self._hold_ended_at[landing.id]
            if hold != landing.hold:
                await self._store_hold(landing)
            return False
        if landing.hold is not None and landing.hold.code == PAUSED:
            if await self._host.is_paused(self._seat):
                return False
            # For an item's work, a new comment would have been a hold above. For a chat's work, a
            # new message may still wait in the mailbox, so the tests below apply.
            if landing.needs_claim:
                return True
        if self._now() - since < WAIT_AFTER_HOLD_S:
            return False
        del self._hold_ended_at[landing.id]
        if await has_mail(self._host, self._seat):
            return False
        if not (landing.items or landing.is_claimed or await is_idle(self._host, landing)):
            return False  # a further turn may follow, so the work may be only half done
        return await HoldFinder(self._host, self._seat, exact=False).first_hold(landing) is None

    # -- checking and merging -----------------------------------------------------------

    def _start(self, landing: Landing) -> None:
        """Start a task that checks and merges the branch, if this node's lease is still safe."""
        if self._lease.may_start(self._now()):
            task = asyncio.create_task(
                self._check_with_retries(landing), name=f"landing {landing.branch}"
            )
            task.add_done_callback(partial(self._on_task_done, landing.id))
            self._tasks[landing.id] = task

    def _on_task_done(self, id: str, task: asyncio.Task[None]) -> None:
        del self._tasks[id]
        self._controller.doing.pop(id, None)
        if not task.cancelled() and (error := task.exception()):
            log.error("landing_failed", seat=self._seat, exc_info=error)

    async def _check_with_retries(self, landing: Landing) -> None:
        """Check and merge the branch, and retry after errors. If they last, ask a person."""
        for wait_s in RETRY_WAITS_S:
            try:
                with suppress(inputs.Stale):
                    await self._check_if_due(await self._controller.apply(landing))
                return
            except _ERRORS as error:
                reason = one_line(str(error), 300)
            log.warning("landing_delayed", seat=self._seat, branch=landing.branch, error=reason)
            self._report(landing, f"is tried again after an error: {reason}")
            await asyncio.sleep(wait_s)
        with self._logging_errors():
            refusal = f"Not merged: {reason}. Remove the cause, and then say yes."
            await self._controller.apply(landing, inputs.PushRefused(landing.head, refusal))

    async def _check_if_due(self, landing: Landing) -> None:
        """Check and merge the branch if its state still calls for that."""
        report = partial(self._report, landing)
        merger = Merger(
            self._controller,
            job_for(self._controller, landing),
            landing,
            in_turn=False,
            report=report,
        )
        if landing.state == "approved":
            await self._attempt(merger)
        elif landing.state in ("held", "reviewing", "failed"):
            async with self._rechecks:
                await self._attempt(merger)

    async def _attempt(self, merger: Merger) -> None:
        """Fetch the branch, deal with a missing branch or a new commit, and else check it."""
        tips = await merger.fetch(merger.landing.base)
        landing = merger.landing
        # The landing's base is gone, as after a rename. Move the work to the current base.
        if tips.head and not tips.base and (on_new_base := await merger.fetch("")).base:
            work = await merger.work_at(on_new_base)
            await merger.apply(inputs.Pushed(work, in_turn=False, new_base=on_new_base.base_name))
            return
        if not tips.head or not tips.base:
            missing = tips.base_name if tips.head else landing.branch
            await merger.apply(
                inputs.PushRefused(landing.head, f"Not merged: there is no branch {missing}.")
            )
            return
        if tips.head != landing.head:
            await merger.apply(inputs.Pushed(await merger.work_at(tips), in_turn=False))
            return
        is_still_red = (
            landing.state == "failed" and landing.check and landing.check.base == tips.base
        )
        if is_still_red and not retries.is_setup_due(landing, self._host.clock.now()):
            return
        await check_again(self._host, merger, tips)

    def _report(self, landing: Landing, text: str) -> None:
        self._controller.doing[landing.id] = text

    def _now(self) -> float:
        return self._host.clock.monotonic()

    @contextmanager
    def _logging_errors(self) -> Iterator[None]:
        """Log an error of the block and go on. The next round tries again."""
        try:
            with suppress(inputs.Stale):
                yield
        except _ERRORS as error:
            log.log(level_of(error), "landing_not_tended", seat=self._seat, error=str(error))


async def check_again(host: Host, merger: Merger, tips: Tips) -> None:
    """Check the landing outside any turn, merge it if the rules allow, and store the verdict.

    A failure that would go to a person may get a second try first.
    """
    landing = merger.landing
    check_result = await merger.attempt(tips, landing.check)
    if _who_must_fix(host, landing, check_result) == "person" and retries.needs_second_try(
        check_result, landing.check
    ):
        check_result = await merger.attempt(await merger.fetch(landing.base), check_result)
    if check_result.verdict == "failed":
        await merger.apply(
            inputs.Failed(check_result, _who_must_fix(host, landing, check_result), in_turn=False)
        )


def _who_must_fix(host: Host, landing: Landing, check_result: CheckResult) -> Fixer:
    """Return who must act on a failure: the agent if it can, and else the node or a person.

    An undo needs no model, so only a person gives a revert to the agent.
    """
    if (
        check_result.reason != "base"
        and can_fix_failures(host.company(), landing.seat)
        and not landing.is_nodes_revert
    ):
        return "agent"
    return retries.fixer_of(check_result, landing.rechecks + 1)


def job_for(controller: LandingController, landing: Landing) -> Job:
    """Return the context for git and the check outside a turn. Raises Stale if the seat is gone."""
    if (seat := controller.host.company().seat(controller.seat)) is None:
        raise inputs.Stale(f"{controller.seat} has left the company")
    return Job(
        agents=controller.host.agents(),
        seat=SeatView(handle=seat.handle, name=seat.name, email=seat.email),
        id=landing.last_turn.origin.turn_id,
        traceparent=landing.last_turn.origin.traceparent,
        fence=controller.fence,
        is_trusted=landing.last_turn.is_trusted,
    )
