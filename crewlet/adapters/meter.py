"""Reserves each model request of a framework in the seat's budgets, and records its cost."""

from collections.abc import Mapping
from functools import partial

import structlog

from crewlet.adapters.endings import NoAnswer
from crewlet.adapters.watch import Watch
from crewlet.agents.models.ending import RequestEnd, was_sent
from crewlet.agents.models.exceptions import has_stop_body, safety_stop_in
from crewlet.agents.models.model import OUTPUT_TOKENS
from crewlet.agents.models.payment import Payment, Request
from crewlet.agents.models.prices import price_list_of
from crewlet.agents.models.reply import BYTES_PER_TOKEN, Usage
from crewlet.agents.services import agents_of
from crewlet.company.sections.models import ModelSpec
from crewlet.errors import TurnStopped
from crewlet.turns.contract.phases import Phase
from crewlet.turns.contract.turn import Turn, state_of

log = structlog.get_logger(__name__)


class Meter:
    """Pays for the model requests of one run of a framework.

    Call `begin` before each request, and `end` or `fail` after it, with the same `key`. Several
    requests may be open at once.
    """

    def __init__(self, turn: Turn, phase: Phase) -> None:
        self.watch = Watch()
        self._has_warned = False
        self._turn = turn
        self._phase = phase
        self._open: dict[object, Payment] = {}
        self._failed = False
        self._closed = False

    @property
    def has_failed(self) -> bool:
        """Whether the latest request got no answer."""
        return self._failed or bool(self._open)

    def note_stop(self, error: BaseException | None, key: object = None) -> bool:
        """Record a provider's safety stop if the error is one. Return whether the attempt has one.

        The error's text is searched only if the error has ended the request `key`. An error of a
        tool could contain any text.
        """
        if (
            error is not None
            and (key in self._open or has_stop_body(error))
            and (stop := safety_stop_in(error))
        ):
            state_of(self._turn).safety_stop = stop.reason
        return bool(state_of(self._turn).safety_stop)

    async def begin(self, key: object, model: str, size_bytes: int, limit: int | None) -> None:
        """Reserve the most that a request may cost. Raises BudgetExhausted or TurnStopped.

        `limit` is the agent's own limit of output tokens, if it has one.
        """
        if words := state_of(self._turn).safety_stop:  # refuse the agent's retry or fallback
            raise TurnStopped(words)
        await self.fail(key)  # an earlier request with this key may still be open
        request = Request(
            model=model,
            prices=await price_list_of(model, self.models()),
            approx_tokens=size_bytes // BYTES_PER_TOKEN,
            most_tokens=size_bytes,  # a token is at least one byte long
            output_limit=limit or OUTPUT_TOKENS,
        )
        record = partial(self._phase.append_round, charged=True)
        payment = Payment(request, self._turn, self._phase.now, record)
        await payment.reserve(self._phase)
        self._open[key] = payment
        if self._closed:  # a framework's thread has outlived the run
            await self.fail(key)
            raise TurnStopped("the turn is over")

    async def end(self, key: object, usage: Usage, *, calls: bool, written: str = "") -> None:
        """Charge an answered request. Without a `usage`, estimate it from the answer `written`."""
        if (payment := self._open.pop(key, None)) is not None:
            self._failed = False
            stop_reason = "tool_use" if calls else "end"
            size = len(written.encode(errors="replace"))
            if not usage.input_tokens:
                size = max(size, self.watch.take_uncounted_bytes())
                self._warn_of_estimate()
            await payment.end(RequestEnd(usage=usage, output_bytes=size, stop_reason=stop_reason))

    def _warn_of_estimate(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            hint = "an estimate is charged, which misses hidden reasoning; have the server send it"
            log.warning("model_usage_missing", seat=self._turn.seat.handle, hint=hint)

    async def fail(
        self, key: object, error: BaseException | None = None, written: str = ""
    ) -> None:
        """Charge a failed request, if it is open. `written` is what had arrived of its answer."""
        self.note_stop(error, key)
        if (payment := self._open.pop(key, None)) is not None:
            self._failed = True
            size = len(written.encode(errors="replace"))
            is_cut = size > 0 or was_sent(error)
            ending = error.request if isinstance(error, NoAnswer) else None
            await payment.end(
                ending or RequestEnd(output_bytes=size, is_cut=is_cut, error_kind="exception")
            )

    async def close(self) -> None:
        """Charge the requests that are still open as cancelled, and admit no further one."""
        self._closed = True
        while self._open:
            _, payment = self._open.popitem()
            await payment.end(RequestEnd(is_cut=True, error_kind="cancelled"))

    def add_rest(self, model: str, input_tokens: int, output_tokens: int) -> None:
        """Charge the part of the framework's token totals that no metered request accounts for.

        It comes from nested agents, whose requests this meter does not see.
        """
        seen = [one for one in self._phase.rounds if not one.estimated]
        input_tokens = max(0, input_tokens - sum(one.input_tokens for one in seen))
        output_tokens = max(0, output_tokens - sum(one.output_tokens for one in seen))
        if input_tokens or output_tokens:
            self._phase.add_round(model, input_tokens=input_tokens, output_tokens=output_tokens)

    @property
    def model(self) -> str:
        """The model of the latest request."""
        return self._phase.rounds[-1].model if self._phase.rounds else ""

    def models(self) -> Mapping[str, ModelSpec]:
        agents = agents_of(self._turn)
        return {} if agents is None else agents.company().models
