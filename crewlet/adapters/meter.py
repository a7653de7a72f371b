"""Reserves each model request of a framework in the seat's budgets, and records its cost."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from msgspec import structs

from crewlet.agents.models.model import OUTPUT_TOKENS
from crewlet.agents.models.prices import PriceList, price_list_of
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Usage
from crewlet.agents.ports import Reservation
from crewlet.agents.services import agents_of, budgets_for
from crewlet.errors import TurnStopped
from crewlet.events.phases import Round
from crewlet.turns.contract.phases import MAX_NAME, Phase
from crewlet.turns.contract.turn import Turn


@dataclass
class _Request:
    model: str
    size_bytes: int
    prices: PriceList
    reservation: Reservation | None
    started_at: datetime


class Meter:
    """A `key` names a request from `begin` to `end` or `fail`; several may be open."""

    def __init__(self, turn: Turn, phase: Phase) -> None:
        self._turn = turn
        self._phase = phase
        self._budgets = budgets_for(turn)
        self._open: dict[object, _Request] = {}
        self._failed = False
        self._closed = False

    @property
    def has_failed(self) -> bool:
        """Whether the latest request got no answer."""
        return self._failed or bool(self._open)

    async def begin(self, key: object, model: str, size_bytes: int, limit: int | None) -> None:
        """Raises BudgetExhausted. `limit` is the agent's own for an answer, in tokens."""
        await self.fail(key)
        prices, reservation = await self._prices(model), None
        if self._budgets is not None:
            most = size_bytes, limit or OUTPUT_TOKENS  # a token is at least one byte long
            reservation = await self._budgets.reserve(
                self._turn, tokens=sum(most), usd=prices.most_usd(*most), model=model
            )
        self._open[key] = _Request(model, size_bytes, prices, reservation, self._phase.now())
        if self._closed:  # a framework's thread has outlived the run
            await self.fail(key)
            raise TurnStopped("the turn is over")

    async def end(self, key: object, usage: Usage, *, calls: bool) -> None:
        """Without counts from the provider, the input is estimated."""
        if (request := self._open.pop(key, None)) is not None:
            self._failed = False
            stop_reason = "tool_use" if calls else "end"
            made = Round(**structs.asdict(usage), stop_reason=stop_reason)
            await self._settle(request, made if made.tokens else _estimated(request, made))

    async def fail(self, key: object) -> None:
        if (request := self._open.pop(key, None)) is not None:
            self._failed = True
            await self._settle(request, Round(error_kind="exception"))

    async def close(self) -> None:
        """A provider may bill a request that was cut off, so its input is charged."""
        self._closed = True
        while self._open:
            _, request = self._open.popitem()
            await self._settle(request, _estimated(request, Round(error_kind="cancelled")))

    def add_rest(self, model: str, input_tokens: int, output_tokens: int) -> None:
        """Charge what the framework's totals have beyond the requests seen: nested agents."""
        seen = [one for one in self._phase.rounds if not one.estimated]
        input_tokens = max(0, input_tokens - sum(one.input_tokens for one in seen))
        output_tokens = max(0, output_tokens - sum(one.output_tokens for one in seen))
        if input_tokens or output_tokens:
            self._phase.add_round(model, input_tokens=input_tokens, output_tokens=output_tokens)

    @property
    def model(self) -> str:
        """The model of the latest request."""
        return self._phase.rounds[-1].model if self._phase.rounds else ""

    async def _prices(self, model: str) -> PriceList:
        agents = agents_of(self._turn)
        return await price_list_of(model, {} if agents is None else agents.company().models)

    async def _settle(self, request: _Request, made: Round) -> None:
        ms = max(0.0, (self._phase.now() - request.started_at).total_seconds() * 1000)
        model = request.model[:MAX_NAME]
        made = structs.replace(made, model=model, started_at=request.started_at, ms=ms)
        made = structs.replace(made, cost_usd=request.prices.cost_usd(made) if made.tokens else 0.0)
        self._phase.append_round(made, charged=True)
        if self._budgets is not None and request.reservation is not None:
            await self._budgets.settle(request.reservation, tokens=made.tokens, usd=made.cost_usd)


def _estimated(request: _Request, made: Round) -> Round:
    return structs.replace(made, input_tokens=request.size_bytes // BYTES_PER_TOKEN, estimated=True)
