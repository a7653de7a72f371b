"""Applies the budgets of a turn's item, and asks a person for more when one is used up.

The question is stored as a request for approval. So only that item waits, and not the whole seat.
After a yes, the turn goes on from its conversation log.
"""

import asyncio
import json
import math
from functools import partial
from typing import Final

from crewlet.agents.models.reply import Call as ToolCall
from crewlet.agents.ports import Approver
from crewlet.common.chores import Chore, try_each
from crewlet.company.sections.budget import MICRO, Limit
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.features.spending.budgets import refusals
from crewlet.features.spending.budgets.account import ItemBudget, amount_of
from crewlet.features.spending.budgets.reservations import STORE_TIMEOUT_S, Budgets
from crewlet.framework.feature import Host, Parts
from crewlet.sources.native import NODE, TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import fence_of, runs_model
from crewlet.turns.contract.decision import Approved, Decision, Parked
from crewlet.turns.contract.outcomes import OverBudget
from crewlet.turns.contract.turn import Abandon, Outcome, Suspend, Turn, state_of
from crewlet.turns.hooks import Call, TurnHooks
from crewlet.turns.runs.actions import RAISE_BUDGET, BudgetIncrease
from crewlet.turns.runs.events import ENDS
from crewlet.turns.runs.repeats import asking_about, budget_increase_in
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Run

CENT: Final = MICRO // 100
CHECK_RAISES_S: Final = 5.0
"""How often open requests for more are compared with their items' budgets."""


async def setup(host: Host) -> Parts:
    assert host.earlier.approver is not None
    hook = ItemBudgets(host, host.use(Budgets), host.earlier.approver)
    settle = Chore("item-budgets", hook.settle_raised, CHECK_RAISES_S, first_s=CHECK_RAISES_S)
    return Parts(hooks=TurnHooks(wrap=(hook,)), chores=(settle,))


class ItemBudgets:
    """Runs around each turn of a model or an agent program."""

    def __init__(self, host: Host, budgets: Budgets, approver: Approver) -> None:
        self._host = host
        self._budgets = budgets
        self._approver = approver

    async def __call__(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Run the turn under its item's budgets. If one is used up, ask for more and suspend."""
        item = turn.work_item or state_of(turn).helped_item
        if item is None or item.backend != TRACKER or not self._is_enforced(turn):
            return await call(turn)
        try:
            async with asyncio.timeout(STORE_TIMEOUT_S):
                ended = await self._apply_answer(turn)
                item_budgets = await self._item_budgets(item.id)
            if ended is not None:
                return ended
        except (CrewletError, TimeoutError) as error:
            return _retry_outcome(error)
        with self._budgets.covering(turn, item_budgets, lambda: self._item_budgets(item.id)):
            outcome = await call(turn)
        if not isinstance(outcome, OverBudget) or not isinstance(outcome.error, refusals.ItemFull):
            return outcome
        try:
            decision = await self._decide(turn, await self._raise_to_request(outcome.error))
        except StoreUnavailable as error:
            return _retry_outcome(error)
        return Suspend(decision.run_id) if isinstance(decision, Parked) else Abandon(outcome.reason)

    async def _raise_to_request(self, full: refusals.ItemFull) -> BudgetIncrease:
        """Return the raise to ask for.

        If a request about this budget is already open, return its raise, so that people are asked
        once.
        """
        wanted = _proposal(full)
        waiting = (run for run in asking_about(wanted, await self._host.runs.all()) if not run.over)
        return next(filter(None, map(budget_increase_in, waiting)), wanted)

    async def settle_raised(self) -> None:
        """Withdraw each request whose budget a person has meanwhile raised or removed on the item.

        The turns that waited for it then go on.
        """
        host = self._host
        await try_each(
            partial(self._settle_if_raised, run, increase)
            for run in host.runs.open_requests()
            if (increase := budget_increase_in(run))
            and host.fleet.owner_of(run.handle) == host.node_id
        )

    async def _settle_if_raised(self, run: Run, increase: BudgetIncrease) -> None:
        """Withdraw the request if the budget is now above the one that it asked to raise."""
        if await self._ceiling(increase.item) > round(increase.from_usd * MICRO):
            verdict = Verdict(answer="no", at=self._host.clock.now(), by=NODE, is_withdrawal=True)
            await self._host.runs.decide(run, verdict, f"The budget of {increase.item} was raised.")

    async def _ceiling(self, key: str) -> float:
        """Return the item's own budget in millionths of a dollar, or infinity if it has none."""
        own = (one.limits[0].ceiling for one in await self._item_budgets(key) if one.path == (key,))
        return next(own, math.inf)

    def _is_enforced(self, turn: Turn) -> bool:
        """Whether the budget is enforced during this turn: only for a model or an agent program.

        Other handlers have no log from which they could go on after a stop. Their cost is counted
        afterwards.
        """
        company = self._host.company()
        seat = company.seat(turn.seat.handle)
        spec = None if seat is None else company.handler_of(seat)
        return runs_model(turn) or (spec is not None and spec.program is not None)

    async def _item_budgets(self, key: str) -> tuple[ItemBudget, ...]:
        """Return the budgets that cover the item: its own, and those of the items above it."""
        from crewlet.features.work.tracker import budgets, queries  # only with a `project`

        logs = self._host.state_logs
        is_on = any(domain.name == TRACKER for domain in logs.domains())
        if not is_on:
            return ()
        fresh = Freshness(level="stale", min_position=logs.floors.of(logs.register[TRACKER].stream))
        try:
            query = queries.OneItem(key=key)
            answer = await logs.read(budgets.LIMITS, query, surface="rest", freshness=fresh)
        except Rejected:  # it was purged
            return ()
        return tuple(
            ItemBudget(
                "item",
                (one.key,),
                (Limit("total", "USD", round(one.usd * MICRO)),),
                one.id,
                amount_of(0, one.recorded_usd),
            )
            for one in answer.value.items
        )

    async def _apply_answer(self, turn: Turn) -> Outcome | None:
        """If an answer to a request for more resumes this turn, act on it.

        Return the turn's outcome if it must end or wait again, or None if it may go on.
        """
        for event in (one for one in turn.events if one.type in ENDS):
            run = await self._host.runs.find(turn.seat.handle, str(event.metadata.get("run_id")))
            if run is None or run.request is None or run.request.tool != RAISE_BUDGET:
                continue
            increase = BudgetIncrease(**json.loads(run.request.arguments))
            match await self._decide(turn, increase):
                case Approved(by=by):
                    await self._raise_budget(turn, increase, by)
                case Parked(run_id=run_id):
                    return Suspend(run_id)
                # Not approved. The turn still goes on if a person has raised the budget directly.
                case _ if await self._ceiling(increase.item) <= round(increase.from_usd * MICRO):
                    return Abandon(f"the budget of {increase.item} is used up, and was not raised")
        return None

    async def _decide(self, turn: Turn, increase: BudgetIncrease) -> Decision:
        """Return the people's decision on the raise. If they were not asked yet, ask them."""
        arguments = {
            "item": increase.item,
            "from_usd": increase.from_usd,
            "to_usd": increase.to_usd,
        }
        call = ToolCall(turn.turn_id, RAISE_BUDGET, json.dumps(arguments))
        return await self._approver.decide(turn, call, fence=fence_of(turn))

    async def _raise_budget(self, turn: Turn, increase: BudgetIncrease, by: str) -> None:
        """Raise the item's budget as approved, unless it has changed since the question."""
        from crewlet.features.work.tracker.writes import commands

        if await self._ceiling(increase.item) != round(increase.from_usd * MICRO):
            return
        change = commands.UpdateItem(key=increase.item, budget_usd=increase.to_usd)
        # The author has the seat too, so that this change does not wake the seat once more.
        author = Author(name=by, role=SYSTEM, seat=turn.seat.handle)
        written = await self._host.state_logs.write(commands.UPDATE, change, by=author)
        if written.outcome == "unknown":
            raise StoreUnavailable("the broker did not confirm the item's new budget")


def _proposal(full: refusals.ItemFull) -> BudgetIncrease:
    """Return the raise to ask for: to twice the budget, or to enough for two more such calls.

    The larger of the two counts, rounded up to a cent.
    """
    ceiling = full.usage.limit.ceiling
    cents = math.ceil(max(2 * ceiling, full.usage.spent + 2 * full.needed) / CENT)
    return BudgetIncrease(full.usage.scope.removeprefix("item "), ceiling / MICRO, cents / 100)


def _retry_outcome(error: Exception) -> OverBudget:
    """Return the outcome for a turn whose budget could not be read. It is tried again."""
    refusal = refusals.unknown(error)
    return OverBudget(str(refusal), error=refusal)
