"""Adds plans to a node. With `--plan`, a person approves an agent's proposal before work begins.

Until that approval, a turn on the item gets only tools that change no file, and is told to write a
plan. Its answer becomes the plan's text, and a request then asks a person to accept it.

This file registers the hooks for those steps, and a background task that keeps one request open for
each waiting plan. The modules that do the work load the tracker, so they are imported on first use.
"""

from functools import cached_property, partial
from typing import TYPE_CHECKING, Final, override

from actors.admin import Caller
from actors.delivery import Defer
from crewlet.agents.prompt import FeatureBriefing
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.events.bodies.tasks import Giver
from crewlet.features.approvals.on_items import PlanRequests
from crewlet.features.landing.checks.lineage.rights import may_approve, signer_of
from crewlet.features.work.tracker.gate import PlanGate
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.feature import Host, Parts
from crewlet.framework.limitable import why_not_limitable
from crewlet.sources.native import TRACKER, Delivery
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Outcome, Turn, state_of
from crewlet.turns.ending import Ending
from crewlet.turns.hooks import Call, TurnHooks
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.proposal import PLAN
from crewlet.turns.runs.state_machine import Run

if TYPE_CHECKING:
    from crewlet.features.landing.plans.requests import PlanRequestService

SYNC_EVERY_S: Final = 2.0
"""How often requests are compared with their plans while one waits."""

IDLE_SYNC_EVERY_S: Final = 30.0
"""How often that is done while no plan waits. Only a change on another node needs this poll."""

LINGER_S: Final = 0.2


def _has_tracker(company: Company, handle: str = "") -> bool:
    return bool(company.projects)


async def setup_turns(host: Host) -> Parts:
    """Add the hook that limits a turn's tools. It must run before the board's watch begins."""
    return Parts(hooks=TurnHooks(wrap=(partial(_limit, host),)).only_for(_has_tracker))


async def setup(host: Host) -> Parts:
    plans = Plans(host)
    host.runs.on_verdict.append(plans.apply_answer)
    host.use(WakeSingleton).listen_to(TRACKER, plans.on_tracker_change)
    guards = TurnHooks(guards=(partial(_skip_unlimited, host),)).only_for(_has_tracker)
    return Parts(
        hooks=guards + TurnHooks(ended=(plans.after_turn,)),
        briefing=(partial(_briefing, host),),
        chores=(plans.chore,),
        provides=(plans,),
    )


async def _limit(host: Host, call: Call, turn: Turn) -> Outcome | Stopped:
    item = turn.work_item or state_of(turn).helped_item
    if item is None or item.backend != TRACKER:
        return await call(turn)
    from crewlet.features.landing.plans import limits

    return await limits.apply_limit(host, turn, item.id) or await call(turn)


async def _skip_unlimited(host: Host, work: PendingTurn) -> Defer | None:
    if work.adopted_turn or not work.partition.key.startswith(f"{TRACKER}:"):
        return None
    if not (why := why_not_limitable(host.company(), work.seat.handle, work.runs_model)):
        return None
    from crewlet.features.landing.plans import limits

    return await limits.skip_if_waiting(host, work, why)


async def _briefing(host: Host, turn: Turn) -> FeatureBriefing:
    if not state_of(turn).plan:
        return FeatureBriefing()
    from crewlet.features.landing.plans import limits

    return await limits.briefing(host, turn)


class Plans(PlanRequests, PlanGate):
    """Implements the two interfaces, which describe their methods."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._is_in_use = True  # until a sync has found that no plan waits
        self.chore = Chore(
            "plans", self._sync_requests, self._every_s, first_s=SYNC_EVERY_S, linger_s=LINGER_S
        )

    @cached_property
    def _requests(self) -> PlanRequestService:
        from crewlet.features.landing.plans.requests import PlanRequestService

        return PlanRequestService(self._host)

    def _every_s(self) -> float:
        return SYNC_EVERY_S if self._is_in_use else IDLE_SYNC_EVERY_S

    async def _sync_requests(self) -> None:
        has_tracker = any(one.name == TRACKER for one in self._host.state_logs.domains())
        self._is_in_use = has_tracker and await self._requests.update()

    async def on_tracker_change(self, delivery: Delivery) -> None:
        if self._is_in_use or delivery.is_of_plan:
            self.chore.wake.set()

    async def after_turn(self, ending: Ending) -> None:
        if ending.state.plan:
            from crewlet.features.landing.plans import proposals

            await proposals.propose(self._host, ending)
            self.chore.wake.set()

    async def apply_answer(self, run: Run) -> None:
        if run.request is not None and run.request.tool == PLAN:
            await self._requests.apply_answer(run)
            self.chore.wake.set()

    @override
    async def current(self, run: Run, *, is_yes: bool, by: str) -> Run:
        return await self._requests.current(run, is_yes=is_yes, by=by)

    @override
    async def after_yes(self, run: Run, giver: Giver | None) -> str:
        from crewlet.features.landing.plans import accepted

        return await accepted.finish(self._host, run, giver)

    @override
    def why_unfit(self, handle: str) -> str:
        return why_not_limitable(self._host.company(), handle, self._host.has_model(handle))

    @override
    async def may_accept(self, caller: Caller, seat: str) -> bool:
        giver = signer_of(self._host.company(), caller)
        return giver is not None and await may_approve(self._host, giver, seat, exact=True)
