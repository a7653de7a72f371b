"""Reserves, settles and records the model requests of one run of a program."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Final

import structlog
from msgspec import structs

from crewlet.agents.gateway.requests import Parts
from crewlet.agents.models.model import REASONING_OUTPUT_TOKENS
from crewlet.agents.models.prices import PriceList, price_list_of
from crewlet.agents.models.reply import Usage
from crewlet.agents.ports import Reservation
from crewlet.agents.services import agents_of, budgets_for
from crewlet.errors import BudgetExhausted, TurnStopped
from crewlet.events.phases import Round
from crewlet.turns.contract.phases import Phase
from crewlet.turns.contract.turn import Turn, state_of

MAX_MODELS: Final = 32
MAX_REQUESTS: Final = 50_000
"""Of one start. Each is kept as a round, and no budget stops those that fail."""

log = structlog.get_logger(__name__)


class RunStopped(Exception):
    """The run may make no further request."""


class Allowance:
    """`max_cost_usd`, for all starts of one run.

    `on_change` gets the most that the run may have spent, for a node that adopts it after a kill.
    """

    def __init__(self, max_usd: float, on_change: Callable[[float], None]) -> None:
        self.max_usd = max_usd
        self.spent_usd = 0.0
        self._on_change = on_change
        self._under_way: list[float] = []
        self._settled = asyncio.Event()

    @property
    def left_usd(self) -> float:
        return max(0.0, self.max_usd - self.spent_usd)

    @property
    def most_usd(self) -> float:
        return round(self.spent_usd + sum(self._under_way), 9)

    async def take(self, most_usd: float) -> bool:
        """Wait while the requests under way might use up the rest. False if there is no rest."""
        while self.left_usd and self.most_usd >= self.max_usd:
            self._settled.clear()
            await self._settled.wait()
        if self.left_usd:
            self._under_way.append(most_usd)
            self._on_change(self.most_usd)
        return bool(self.left_usd)

    def charge(self, usd: float, *, taken: float | None = None) -> None:
        if taken is not None:
            self._under_way.remove(taken)
        self.spent_usd = round(self.spent_usd + usd, 9)
        self._on_change(self.most_usd)
        self._settled.set()


class Meter:
    """After one refusal it admits nothing more, and `stopped` is done.

    `refusal` is then the budget's error, or None if the run has spent its allowance. `on_round`
    is called with each round.
    """

    def __init__(
        self, turn: Turn, phase: Phase, allowance: Allowance, on_round: Callable[[Round], None]
    ) -> None:
        self._on_round = on_round
        self.rounds: list[Round] = []
        self.inputs: list[int] = []
        """The input tokens of each request with tools. The others are a program's side work."""
        self.stopped: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.refusal: BudgetExhausted | None = None
        self._held: Reservation | None = None
        self.budgets = budgets_for(turn)
        self.phase = phase
        self._turn = turn
        self.allowance = allowance
        self._prices: dict[str, PriceList] = {}
        self._counted: dict[str, tuple[Parts, int]] = {}
        self._learning = asyncio.Lock()

    @property
    def has_budget(self) -> bool:
        return self.budgets is not None

    def carry_on(self, published: Sequence[Round], others: Sequence[Round]) -> None:
        """Count the rounds of an adopted run. No phase has published `others` yet."""
        self.rounds += [*published, *others]
        for made in others:
            self.phase.append_round(made, charged=True)

    async def begin(self, model: str, parts: Parts, output_tokens: int) -> Payment:
        """Reserve the most that a request may cost. Raises RunStopped."""
        state_of(self._turn).program_requests += parts.has_tools
        if len(self.rounds) >= MAX_REQUESTS:
            raise RunStopped(f"a program may make {MAX_REQUESTS:,} requests")
        if not self.stopped.done():
            try:
                return await self._reserve(model, parts, output_tokens)
            except BudgetExhausted as error:
                self.refusal = self.refusal if self.stopped.done() else error
                self._stop(str(error))
            except TurnStopped as error:
                self._stop(str(error))
        raise RunStopped(self.stopped.result())

    def record(self, made: Round, parts: Parts | None) -> None:
        """With `parts`, the provider has counted them as the round's input."""
        self.rounds.append(made)
        self._on_round(made)
        self.phase.append_round(made, charged=True)
        if parts is not None and made.input_tokens:
            self._counted[made.model] = parts, made.input_tokens
            self.inputs += [made.input_tokens] * parts.has_tools

    def _stop(self, reason: str) -> None:
        if not self.stopped.done():
            self.stopped.set_result(reason)

    async def _reserve(self, model: str, parts: Parts, output_tokens: int) -> Payment:
        prices = await self._prices_of(model)
        most = parts.most_tokens(self._counted.get(model)), output_tokens or REASONING_OUTPUT_TOKENS
        usd, reservation = prices.most_usd(*most) or 0.0, None
        if not await self.allowance.take(usd):
            self._stop(f"the run was stopped at {self.allowance.max_usd:g} USD")
            raise RunStopped(self.stopped.result())
        try:
            if self.budgets is not None:
                reservation = await self.budgets.reserve(
                    self._turn, tokens=sum(most), usd=usd, model=model
                )
        except BaseException:
            self.allowance.charge(0.0, taken=usd)
            raise
        return Payment(self, model, parts, prices, usd, reservation)

    async def _prices_of(self, model: str) -> PriceList:
        async with self._learning:
            if model not in self._prices:
                if len(self._prices) >= MAX_MODELS:
                    raise RunStopped(f"a run may use {MAX_MODELS} models")
                agents = agents_of(self._turn)
                prices = await price_list_of(model, agents.company().models if agents else {})
                if prices.most_usd(1, 1) is None:
                    fix = "give it a `price:` under `models:`"
                    log.warning("program_model_has_no_price", model=model, fix=fix)
                    await self.hold_money()
                self._prices[model] = prices
        return self._prices[model]

    async def room_usd(self, tokens: int) -> float:
        """Return how much of `max_usd` the budgets have. Raises BudgetExhausted if one is full."""
        if self.budgets is None:
            return self.allowance.max_usd
        room = await self.budgets.reserve(
            self._turn, tokens=tokens, usd=self.allowance.max_usd, at_most=True
        )
        await self.budgets.settle(room, tokens=0, usd=0.0)
        return room.usd

    async def hold_money(self) -> None:
        """Reserve `max_usd` once, for requests that the gateway cannot price or does not see."""
        if self.budgets is not None and self._held is None:
            turn, usd = self._turn, self.allowance.max_usd
            self._held = await self.budgets.reserve(turn, tokens=0, usd=usd, at_most=True)

    async def close(self, reported: Round | None) -> None:
        """Charge what the requests have left open, by the program's own report if it gave one."""
        unseen, rest = not self.rounds, None
        unpriced = any(one.tokens and one.cost_usd is None for one in self.rounds)
        if reported is not None and reported.tokens and (unseen or unpriced):
            seen_usd = round(sum(made.cost_usd or 0.0 for made in self.rounds), 9)
            usd = reported.cost_usd and max(0.0, reported.cost_usd - seen_usd)
            self.allowance.charge(usd or 0.0)
            rest = reported if unseen else Round(model=reported.model, cost_usd=usd)
            if rest.tokens or rest.cost_usd:
                self.phase.append_round(rest, charged=self._held is not None)
        elif not unpriced and (reported is not None or not unseen):
            rest = Round(cost_usd=0.0)
        if self.budgets is not None and self._held is not None:
            rest = rest or Round()
            await self.budgets.settle(self._held, tokens=rest.tokens, usd=rest.cost_usd)


class Payment:
    """One request between its reservation and its end."""

    def __init__(
        self,
        meter: Meter,
        model: str,
        parts: Parts,
        prices: PriceList,
        most_usd: float,
        reservation: Reservation | None,
    ) -> None:
        self._meter = meter
        self._model = model
        self._parts = parts
        self._prices = prices
        self._most_usd = most_usd
        self._reservation = reservation
        self._started_at, self._began = meter.phase.now(), time.monotonic()
        self._ended = False

    async def end(self, usage: Usage | None, *, failed: bool = False) -> None:
        """Only the first call counts. If the usage is unknown, the reservation is charged."""
        if self._ended:
            return
        self._ended, meter = True, self._meter
        known = usage is not None and (failed or usage.input_tokens > 0)
        made = Round(
            model=self._model,
            **structs.asdict(usage or Usage()),
            started_at=self._started_at,
            ms=(time.monotonic() - self._began) * 1000,
            stop_reason="error" if failed or usage is None else "stop",
        )
        made = structs.replace(
            made,
            cached_tokens=min(made.cached_tokens, made.input_tokens),
            cost_usd=self._prices.cost_usd(made) if known else None,
        )
        cost_usd = self._most_usd if made.cost_usd is None else made.cost_usd
        meter.allowance.charge(cost_usd, taken=self._most_usd)
        meter.record(made, None if failed else self._parts)
        if meter.budgets is not None and (held := self._reservation) is not None:
            tokens, usd = (made.tokens, made.cost_usd) if known else (held.tokens, None)
            await meter.budgets.settle(held, tokens=tokens, usd=usd)
