"""Admits the model requests of an agent program, within its budgets and `max_cost_usd`.

A `Payment` pays for each request, as for any other model request, and records it as a `Round`. This
module adds what a program such as Claude Code needs:

- It makes requests concurrently, and retries refused ones.
- One turn's run may start it several times. Each start has a `Meter`, and all share one
  `Allowance`.
- It may outlive its node. The next node then adopts the run, and goes on from the saved counts.
- It may call its provider directly. Then no request is seen here: `hold_money` reserves the whole
  allowance, and `close` charges what the program reports.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Final

import structlog
from msgspec import structs

from crewlet.agents.models import payment
from crewlet.agents.models.model import REASONING_OUTPUT_TOKENS
from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.models.prices import PriceList, price_list_of
from crewlet.agents.ports import Quote, Reservation, UnfinishedRequest
from crewlet.agents.services import agents_of, budgets_for
from crewlet.company.hosts import is_local
from crewlet.company.model_names import is_paid
from crewlet.errors import BudgetExhausted, TurnStopped
from crewlet.events.phases import Round
from crewlet.turns.contract.phases import Phase
from crewlet.turns.contract.turn import Turn, state_of

MAX_MODELS: Final = 32
"""The most models that one start of a program may use.

Any command in the sandbox can name a model, and each name costs a lookup.
"""

MAX_REQUESTS: Final = 50_000
"""The most requests of one start. Each is kept as a round, and no budget stops those that fail."""

log = structlog.get_logger(__name__)


class RunStopped(Exception):
    """The run may make no further request."""


class Allowance:
    """Tracks what a run has spent of its `max_cost_usd`, over all starts of its program.

    `on_change` gets the amount spent so far, plus the cost of the input of the requests under way.
    It is saved for a node that adopts the run after a kill.
    """

    def __init__(self, max_usd: float, on_change: Callable[[float], None]) -> None:
        self.max_usd = max_usd
        self.spent_usd = 0.0
        self._on_change = on_change
        self._under_way: list[tuple[float, float]] = []  # each request's most_usd and input_usd
        self._settled = asyncio.Event()

    @property
    def left_usd(self) -> float:
        return max(0.0, self.max_usd - self.spent_usd)

    @property
    def most_usd(self) -> float:
        """What will have been spent if each request under way costs its maximum."""
        return round(self.spent_usd + sum(most for most, _ in self._under_way), 9)

    async def take(self, most_usd: float, input_usd: float = 0.0) -> bool:
        """Admit a request that costs at most `most_usd`. Return False if the allowance is used up.

        It waits while the requests under way might use up the rest. The request's own cost is not
        checked, or a small allowance would admit none. So one request can exceed the allowance, but
        parallel sub-agents cannot exceed it together.
        """
        while self.left_usd and self.most_usd >= self.max_usd:
            self._settled.clear()
            await self._settled.wait()
        if self.left_usd:
            self._under_way.append((most_usd, input_usd))
            self._save()
        return bool(self.left_usd)

    def charge(self, usd: float, *, taken: float | None = None) -> None:
        """Add a cost. To end a request too, pass the `most_usd` that admitted it as `taken`."""
        if taken is not None:
            self._under_way.remove(next(one for one in self._under_way if one[0] == taken))
        self.spent_usd = round(self.spent_usd + usd, 9)
        self._save()
        self._settled.set()

    def _save(self) -> None:
        self._on_change(round(self.spent_usd + sum(usd for _, usd in self._under_way), 9))


class Meter:
    """Admits and counts the model requests of one start of a program.

    After one refusal it admits nothing more, and the future `stopped` has the reason. `refusal` is
    then the budget's error, or None for any other cause.

    `on_round` is called with each round. With `is_detached`, that callback saves the rounds for a
    node that adopts the run.
    """

    def __init__(
        self,
        turn: Turn,
        phase: Phase,
        allowance: Allowance,
        on_round: Callable[[Round], None],
        is_detached: bool = False,
    ) -> None:
        self._on_round = on_round
        self.rounds: list[Round] = []
        self.inputs: list[int] = []
        """The input tokens of each request with tools. The others are a program's side work."""
        self.bad_reason = ""
        """The finish reason of the latest of those requests, if it shows a failed answer."""
        self.stopped: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.refusal: BudgetExhausted | None = None
        self._is_detached = is_detached
        # What `hold_money` has reserved, and the basis of an estimate if no usage is reported.
        self._up_front: tuple[Reservation, UnfinishedRequest] | None = None
        self._began = time.monotonic()
        self.budgets = budgets_for(turn)
        self.phase = phase
        self._turn = turn
        self.allowance = allowance
        self._prices: dict[str, PriceList] = {}
        self._price_lookup = asyncio.Lock()

    @property
    def has_budget(self) -> bool:
        return self.budgets is not None

    def carry_on(self, published: Sequence[Round], others: Sequence[Round]) -> None:
        """Count the earlier rounds of an adopted run, and add `others` to this node's phase.

        The rounds in `published` are in a published phase already.
        """
        self.rounds += [*published, *others]
        for made in others:
            self.phase.append_round(made, charged=True)

    async def begin(
        self,
        model: str,
        parts: RequestSizes,
        output_tokens: int,
        thinking_tokens: int = 0,
        url: str = "",
    ) -> payment.Payment:
        """Reserve the most that a request to the server at `url` may cost. Raises RunStopped."""
        if parts.has_tools:
            state_of(self._turn).program_requests += 1
        if len(self.rounds) >= MAX_REQUESTS:
            raise RunStopped(f"a program may make {MAX_REQUESTS:,} requests")
        # After one refusal, refuse everything. Otherwise the program would go on with smaller
        # requests, and spend the rest of the budget on half a job.
        if not self.stopped.done():
            prices = await self._prices_of(model)
            if is_paid(model) or (url and not is_local(url)):  # or `max_cost_usd` never stops it
                prices = prices.or_careful(model)
            request = payment.Request(
                model=model,
                prices=prices,
                approx_tokens=parts.approx_tokens,
                most_tokens=parts.most_tokens(None),
                parts=parts,
                output_limit=output_tokens or REASONING_OUTPUT_TOKENS,
                thinking_tokens=thinking_tokens,
                may_lower=True,
            )
            try:
                return await self._reserve(request)
            except BudgetExhausted as error:
                if not self.stopped.done():  # the first cause decides the turn's outcome
                    self.refusal = error
                self._stop(str(error))
            except TurnStopped as error:
                self._stop(str(error))
        raise RunStopped(self.stopped.result())

    def record(self, made: Round, parts: RequestSizes | None) -> None:
        """Count a finished request. `parts` describes what it has sent, if that is known."""
        self.rounds.append(made)
        self._on_round(made)
        self.phase.append_round(made, charged=True)
        # The caller takes a fall in `inputs` as a sign that the program has summarised its history.
        # An estimate could look like such a fall, so it is left out.
        if parts is not None and parts.has_tools and made.input_tokens and not made.estimated:
            self.inputs.append(made.input_tokens)

    def stop_as_unsafe(self, words: str) -> None:
        """Stop the run, because the provider has stopped the conversation as unsafe.

        The gateway must do that: a program would retry, and would not print the error's code.
        """
        state_of(self._turn).safety_stop = words
        self._stop(words)

    def _stop(self, reason: str) -> None:
        if not self.stopped.done():
            self.stopped.set_result(reason)

    async def _reserve(self, request: payment.Request) -> payment.Payment:
        """Reserve the request's cost in the run's allowance, and then in the budgets."""

        def record(made: Round) -> None:
            self.allowance.charge(made.cost_usd or 0.0, taken=most_usd)
            self.record(made, request.parts)

        paid = payment.Payment(request, self._turn, self.phase.now, record)
        most_usd = paid.most_usd
        # The allowance comes first: a request that waits for it must not hold other seats' money.
        if not await self.allowance.take(most_usd, paid.input_usd):
            self._stop(f"the run was stopped at {self.allowance.max_usd:g} USD")
            raise RunStopped(self.stopped.result())
        try:
            # The node that adopts a run publishes its rounds, so the budgets must not do so too.
            await paid.reserve(None if self._is_detached else self.phase)
        except BaseException:
            self.allowance.charge(0.0, taken=most_usd)
            raise
        return paid

    async def _prices_of(self, model: str) -> PriceList:
        async with self._price_lookup:  # or requests side by side would pass MAX_MODELS together
            if model not in self._prices:
                if len(self._prices) >= MAX_MODELS:
                    raise RunStopped(f"a run may use {MAX_MODELS} models")
                agents = agents_of(self._turn)
                prices = await price_list_of(model, agents.company().models if agents else {})
                if prices.most_usd(1, 1) is None:
                    fix = "give it a `price:` under `models:`"
                    log.warning("program_model_has_no_price", model=model, fix=fix)
                self._prices[model] = prices
        return self._prices[model]

    async def admit(self, tokens: int) -> None:
        """Raise BudgetExhausted if a budget is full, so that no program is started in vain."""
        if self.budgets is not None:
            reservation = await self.budgets.reserve(
                self._turn, tokens=tokens, usd=0.01, at_most=True
            )
            await self.budgets.settle(reservation, tokens=0, usd=0.0)

    async def room_usd(self, tokens: int) -> float:
        """Return how much of `max_usd` the budgets allow. Raises BudgetExhausted if one is full."""
        if self.budgets is None:
            return self.allowance.max_usd
        reservation = await self.budgets.reserve(
            self._turn, tokens=tokens, usd=self.allowance.max_usd, at_most=True
        )
        await self.budgets.settle(reservation, tokens=0, usd=0.0)
        return reservation.usd

    async def hold_money(self, model: str = "") -> None:
        """Reserve `max_usd` once, for a program whose requests pass no gateway."""
        if self.budgets is None or self._up_front is not None:
            return
        prices = (await self._prices_of(model)).or_careful(model)
        rate = prices.most_usd(0, 1) or 0.0
        sent = Round(model=model[:200], cost_usd=0.0, started_at=self.phase.now())
        sent = structs.replace(sent, guessed=prices.is_guess)
        unfinished = UnfinishedRequest(sent, payment.MAX_COUNT, rate)
        held = await self.budgets.reserve(
            self._turn,
            tokens=0,
            usd=self.allowance.max_usd,
            at_most=True,
            quote=Quote(unfinished=unfinished),
        )
        if rate:  # the estimate stays inside what was granted
            unfinished = structs.replace(unfinished, output_limit=int(held.usd / rate))
        self._up_front = held, unfinished

    async def close(self, reported: Round | None) -> None:
        """Charge what the gateway could not count, and release what `hold_money` has reserved.

        `reported` is the usage that the program has reported. If it is None, the cost of an
        unmetered program is estimated from how long it ran.
        """
        rest = Round() if reported is None else self._uncounted(reported)
        if self._up_front is not None and reported is None:
            _, unfinished = self._up_front
            rest = unfinished.after(time.monotonic() - self._began)
            rest = structs.replace(rest, error_kind="")
        elif self._up_front is not None and rest.tokens and rest.cost_usd is None:
            prices = (await self._prices_of(rest.model)).or_careful(rest.model)
            rest = prices.priced(rest)
        if rest.tokens or rest.cost_usd:
            self.allowance.charge(rest.cost_usd or 0.0)
            self.phase.append_round(rest, charged=self._up_front is not None)
        if self.budgets is not None and self._up_front is not None:
            reservation, _ = self._up_front
            await self.budgets.settle(reservation, tokens=rest.tokens, usd=rest.cost_usd or 0.0)

    def _uncounted(self, reported: Round) -> Round:
        """Return the part of the program's own report that the gateway has not counted.

        The gateway's counts win, because the report leaves out the requests of the program's
        commands. It only fills in the cost of rounds that have no price.
        """
        if not reported.tokens:
            return Round()
        if not self.rounds:
            return reported
        if not any(one.tokens and one.cost_usd is None for one in self.rounds):
            return Round()
        counted_usd = round(sum(one.cost_usd or 0.0 for one in self.rounds), 9)
        return Round(
            model=reported.model, cost_usd=max(0.0, (reported.cost_usd or 0.0) - counted_usd)
        )
