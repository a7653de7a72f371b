"""Keeps one open request for each plan that waits for a person, and applies their answer.

The tracker has the plan, and a request only shows it. Its id derives from the plan's last change,
so each update can tell whether the request is missing, outdated or answered. That also finishes
what a crash has interrupted.
"""

import asyncio
from contextlib import suppress
from functools import partial

import msgspec

from actors.admin import Refused
from crewlet.common.chores import try_each
from crewlet.common.wording import argument
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.events.bodies import WorkItem
from crewlet.events.ids import new_id
from crewlet.features.approvals.wording import canonical, fitted
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.plans import rules
from crewlet.features.work.tracker import plans
from crewlet.features.work.tracker.arguments import Arguments
from crewlet.features.work.tracker.fields import MAX_TEXT_BYTES
from crewlet.features.work.tracker.reads.plans import WAITING_PLANS, WaitingPlan
from crewlet.features.work.tracker.schema import STREAM
from crewlet.features.work.tracker.writes.commands import ANSWER_PLAN, AnswerPlan
from crewlet.features.work.tracker.writes.plans import changers_among
from crewlet.framework.domains.seats import NAMESAKE, is_agent, is_person
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.turns.runs.active import NoRun
from crewlet.turns.runs.proposal import PLAN, Proposal, proposal_of
from crewlet.turns.runs.request import Request
from crewlet.turns.runs.state_machine import IllegalInput, Origin, Run, RunNotice, Withdrawn


async def waiting_plans(host: Host, *, exact: bool = True) -> list[WaitingPlan]:
    """With `exact`, the read sees every confirmed write. Raises LogRefusal."""
    logs = host.state_logs
    fresh = Freshness(
        level="linearizable" if exact else "stale", min_position=logs.floors.of(STREAM)
    )
    answer = await logs.read(WAITING_PLANS, Arguments(), surface="rest", freshness=fresh)
    logs.raise_floor(answer.position)
    return answer.value.plans


def proposal_in(run: Run) -> Proposal | None:
    return proposal_of(run.request.tool, run.request.arguments) if run.request else None


class PlanRequestService:
    """Serves the seats of this node. Methods raise LogRefusal and StoreUnavailable."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._updating = asyncio.Lock()

    async def update(self) -> bool:
        """Open, renew and withdraw requests. Return whether any plan waits."""
        async with self._updating:
            waiting = await waiting_plans(self._host, exact=False)
            if self._to_withdraw(waiting) or any(map(self._is_missing, waiting)):
                waiting = await waiting_plans(self._host)  # this node's copy may be behind
                await self._update(waiting)
            return bool(waiting)

    async def _update(self, waiting: list[WaitingPlan]) -> None:
        outdated = self._to_withdraw(waiting)
        await try_each(partial(self._withdraw, run) for run in outdated)
        await try_each(partial(self._ask, x, outdated) for x in waiting if self._is_missing(x))

    def _open(self) -> list[Run]:
        host = self._host
        runs = (
            one for one in host.runs.open_requests() if one.request and one.request.tool == PLAN
        )
        return [one for one in runs if host.fleet.owner_of(one.handle) == host.node_id]

    def _to_withdraw(self, waiting: list[WaitingPlan]) -> list[Run]:
        company = self._host.company()
        current = {(rules.asker_of(one, company), rules.request_id(one)) for one in waiting}
        return [one for one in self._open() if (one.handle, one.run_id) not in current]

    def _is_missing(self, plan: WaitingPlan) -> bool:
        host, company = self._host, self._host.company()
        seat, id = rules.asker_of(plan, company), rules.request_id(plan)
        if not seat or host.fleet.owner_of(seat) != host.node_id:
            return False
        is_open = any((one.handle, one.run_id) == (seat, id) for one in self._open())
        running = {one.turn_id for one in host.turns.all_running()}
        return not is_open and rules.is_due(plan, company, running)

    async def _withdraw(self, run: Run) -> None:
        notice = RunNotice(new_id(), self._host.clock.now(), "its plan has changed")
        with suppress(NoRun, IllegalInput):  # it has just been answered
            await self._host.runs.apply(run, Withdrawn(notice))

    async def _ask(self, plan: WaitingPlan, outdated: list[Run]) -> None:
        """Open the plan's request. If that has been answered, apply the answer instead."""
        host, company = self._host, self._host.company()
        seat, id = rules.asker_of(plan, company), rules.request_id(plan)
        if (run := await host.runs.find(seat, id)) and run.request and run.request.verdict:
            await self._apply(run)
            return
        proposal = Proposal(key=plan.key, text=plan.text, items=plan.items, position=plan.position)
        people = company.approvers_of(seat)
        request = Request(
            kind="approval",
            tool=PLAN,
            arguments=canonical(msgspec.json.encode(proposal).decode()),
            title=f"{plan.key}: {plan.title}",
            agent_said=plan.text,
        )
        for old in outdated:  # the only approver needs no notice of their own edit
            is_own = len(people) == 1 and old.of == people and _is_edit_of(old, plan, people[0])
            if is_own and old.request is not None and old.request.notices:
                sent = {"notices": old.request.notices, "notified_at": old.request.notified_at}
                request = msgspec.structs.replace(request, **sent)
        conversation = f"{TRACKER}:{plan.key}"
        project = plan.key.rpartition("-")[0]
        origin = Origin(
            turn_id=plan.stage.turn,
            node=host.node_id,
            agent_id=found.agent_id if (found := company.seat(seat)) else "",
            partition_key=conversation,
            conversation_identity=conversation,
            work_item=WorkItem(backend=TRACKER, id=plan.key, key=plan.key, project=project),
        )
        await host.runs.ask_person(seat, id, origin, proposal.action, request, of=people)

    async def apply_answer(self, run: Run) -> None:
        """Apply the request's answer. If that fails, the next update does it."""
        with suppress(CrewletError, TimeoutError):
            async with self._updating:
                await self._apply(run)

    async def _apply(self, run: Run) -> None:
        shown, verdict = proposal_in(run), run.request.verdict if run.request else None
        if shown is None or verdict is None or verdict.is_withdrawal:
            return
        company = self._host.company()
        name = person_named(company, verdict.by)
        by = Author(
            name=NAMESAKE + name if is_agent(company, name) else name,
            role=OPERATOR,
            seat=name if is_person(company, name) else "",
        )
        answer = AnswerPlan(
            key=shown.key,
            shown=shown.position,
            is_yes=verdict.answer == "yes",
            reason=fitted(verdict.text.replace("\0", ""), MAX_TEXT_BYTES, " [...] "),
            is_comment=bool(verdict.event_id),
        )
        with suppress(Rejected):  # the plan has changed, and gets a new request
            written = await self._host.state_logs.write(ANSWER_PLAN, answer, by=by)
            if written.outcome == "unknown":
                raise StoreUnavailable(f"the broker did not confirm the answer on {shown.key}")

    async def current(self, run: Run, *, is_yes: bool, by: str) -> Run:
        """Return the request that an answer to `run` goes to. Raises Refused if it is outdated.

        Ada reads the plan, edits a part, and accepts. Her approval goes to the renewed request. If
        an agent or Bob has changed the plan, she must read it again.
        """
        host, shown = self._host, proposal_in(run)
        if shown is None or (run.request is not None and run.request.verdict):
            return run
        async with self._updating:
            waiting = await waiting_plans(host)
            await self._update(waiting)
        if (plan := next((one for one in waiting if one.key == shown.key), None)) is None:
            raise Refused("not_so", f"no plan of {shown.key} waits any more")
        id = rules.request_id(plan)
        new = await host.runs.find(run.handle, id)
        if new is None or new.over:
            why = f"the plan of {plan.key} is being changed, and will get a new request"
            raise Refused("outdated", why)
        if (
            id == run.run_id
            or not is_yes
            or _is_edit_of(run, plan, person_named(host.company(), by))
        ):
            return new
        lines = proposal.lines() if (proposal := proposal_in(new)) else []
        changed = f"the plan of {plan.key} has changed since {run.run_id} was asked. It now has:"
        way = f"`crewlet review` shows it whole, and `crewlet approve {argument(id)}` accepts it"
        raise Refused("outdated", "\n".join([changed, *lines, way]))


def _is_edit_of(run: Run, plan: WaitingPlan, person: str) -> bool:
    """Whether the plan differs from what the request shows only by this person's edits."""
    shown = proposal_in(run)
    if shown is None or shown.key != plan.key or plan.stage.position > shown.position:
        return False
    later: list[plans.Step] = [one for one in plan.steps if one.position > shown.position]
    return not changers_among(later, person)
