"""One request to a seat's `auxiliary_model`, outside its turns and within its budgets."""

import asyncio
from datetime import timedelta
from typing import Final, Literal

import structlog
from msgspec import Struct, structs

from crewlet.agents.phase_recorder import record_phases
from crewlet.agents.prompt import as_data
from crewlet.agents.services import AgentServices
from crewlet.errors import BudgetExhausted, SeatBlocked, StoreUnavailable
from crewlet.events import Trace
from crewlet.events.phases import Spend
from crewlet.features.spending.budgets.reservations import Budgets
from crewlet.framework.feature import Host
from crewlet.turns.context import NodeTurnContext, asker_of
from crewlet.turns.contract.turn import Conversation, SeatView, Turn, state_of

TIMEOUT_S: Final = 90.0
MIN_BUDGET_SHARE: Final = 0.1
"""No request is made if a budget has less than this share left."""

log = structlog.get_logger(__name__)


class Answer(Struct, frozen=True):
    """The model's `text`, or why there is none: the seat has no such model (`off`), a `budget` is
    nearly spent, or the `model` failed with that `reason`."""

    text: str = ""
    skipped: Literal["", "off", "budget", "model"] = ""
    reason: str = ""
    cost_usd: float = 0.0
    cost_guessed: bool = False


class Auxiliary:
    """Asks a seat's auxiliary model, and records the cost as `auxiliary_spend`.

    A failure is returned in the `Answer`, and is not raised. The seat's turns go on meanwhile.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._budgets = host.use(Budgets)
        self._services = AgentServices(
            company=host.company,
            node_id=host.node_id,
            store=host.store,
            queue=host.queue,
            clock=host.clock,
            record_phases=record_phases,
            budgets=self._budgets,
        )

    async def has_room(self, handle: str) -> bool:
        """Whether each budget of the seat has at least MIN_BUDGET_SHARE left. False if unknown."""
        company = self._host.company()
        path = () if (seat := company.seat(handle)) is None else seat.unit_path
        budgets = [one for one in company.budgets if one.covers(handle, path)]
        try:
            usages = await self._budgets.usages(budgets)
        except StoreUnavailable, TimeoutError:
            return False
        return all(one.free >= MIN_BUDGET_SHARE * one.limit.ceiling for one in usages)

    async def ask(
        self,
        handle: str,
        purpose: str,
        instructions: str,
        data: str,
        *,
        max_tokens: int,
        about: Turn | None = None,
    ) -> Answer:
        """Send one request without tools, and return the model's text or why there is none.

        `instructions` is the system prompt. `data` is marked as data, so that the model takes no
        orders from it. The cost is recorded under `purpose`, for the turn `about` if there is one.
        """
        from crewlet.agents.models import ModelChain  # its HTTP client is slow to import
        from crewlet.agents.models.reply import ModelError

        company = self._host.company()
        if (spec := company.models.get(company.auxiliary_models.get(handle, ""))) is None:
            return Answer(skipped="off", reason=f"{handle} has no `auxiliary_model`")
        if not await self.has_room(handle):
            return Answer(skipped="budget", reason=f"a budget of {handle} is nearly spent")
        limit = spec.endpoint.max_completion_tokens or max_tokens
        endpoint = structs.replace(spec.endpoint, max_completion_tokens=limit)
        turn = self._turn(handle, about)
        messages = [
            {"role": "system", "content": instructions},
            {"role": "user", "content": as_data(data)},
        ]
        try:
            chain = ModelChain([structs.replace(spec, endpoint=endpoint)])
            async with asyncio.timeout(TIMEOUT_S), chain.connected():
                async with turn.phase(purpose, auxiliary=True):
                    reply = await chain.complete(turn, messages)
        except BudgetExhausted as error:
            return Answer(skipped="budget", reason=str(error))
        except (SeatBlocked, TimeoutError) as error:
            reply = ModelError("outage", str(error) or f"no answer within {TIMEOUT_S:.0f} s")
        spend = state_of(turn).spend() or Spend()
        with_cost = Answer(cost_usd=spend.cost_usd, cost_guessed=spend.guessed_rounds > 0)
        if not isinstance(reply, ModelError) and reply.finish_reason == "length":
            cut = f"the answer was cut off at {limit} tokens; set `max_completion_tokens`"
            reply = ModelError("rejected", cut)
        if isinstance(reply, ModelError):
            log.warning("auxiliary_model_failed", seat=handle, purpose=purpose, why=reply.reason)
            return structs.replace(with_cost, skipped="model", reason=reply.reason)
        return structs.replace(with_cost, text=reply.text)

    def _turn(self, handle: str, about: Turn | None) -> Turn:
        """Return an empty turn for the request, because budgets and phases need one."""
        turn = Turn(
            turn_id=about.turn_id if about else "",
            seat=SeatView(handle=handle, name=handle),
            company=self._host.company().name,
            conversation=Conversation(),
            events=(),
            traceparent=about.traceparent if about else Trace.current().traceparent,
            deadline=self._host.clock.now() + timedelta(seconds=TIMEOUT_S),
        )
        asker = asker_of(turn, Trace.joined(turn.traceparent))
        return turn.at(NodeTurnContext(asker, None, self._host.turns, agents=self._services))
