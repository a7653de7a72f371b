"""`ModelChain` asks a list of models in order, until one of them answers.

A model that has failed is skipped for a while; `cooldown` decides how long.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

import httpx2
from msgspec import structs

from crewlet.agents.models.cooldown import (
    FALLS_BACK,
    OF_ONE_REQUEST,
    Cooldown,
    chain_error,
    cooldown_after,
)
from crewlet.agents.models.messages import RequestSize
from crewlet.agents.models.model import Model, error_kind_of
from crewlet.agents.models.reply import Json, ModelError, ModelReply
from crewlet.agents.models.words import Audience
from crewlet.company.sections.endpoint import ModelEndpoint
from crewlet.company.sections.models import ModelSpec
from crewlet.events import types
from crewlet.events.bodies import PromptSize, ProviderFallback
from crewlet.turns.contract.phases import Phase
from crewlet.turns.contract.turn import Turn, state_of

SMALL_BYTES: Final = 4096
"""A conversation of this size fits any context, so a refusal has another cause."""


class ModelChain:
    """Asks its models in order. Turns may share a chain, and then share its cooldowns.

    `provider` names the chain for the outage rules. `rounds` is the first model's limit, if any.
    """

    def __init__(
        self, models: Iterable[ModelSpec], transport: httpx2.AsyncBaseTransport | None = None
    ) -> None:
        self._models = [Model(spec, transport) for spec in models]
        if not self._models:
            raise ValueError("a chain needs at least one model")
        self.provider = ", ".join(model.identity for model in self._models)
        self.rounds = self._models[0].spec.rounds
        self._cooldowns: dict[Model, Cooldown] = {}
        self._answered = self._models[0]  # the model that answered last
        # The turn id and the model of each request that was tried again in a shorter form.
        self._shortened: deque[tuple[str, Model]] = deque(maxlen=1000)

    @staticmethod
    def of_endpoint(
        endpoint: ModelEndpoint, transport: httpx2.AsyncBaseTransport | None = None
    ) -> ModelChain:
        """Return the chain of an `openai:` handler, which adds `system` to the prompt itself."""
        spec = ModelSpec(name="", endpoint=structs.replace(endpoint, system=""))
        return ModelChain([spec], transport)

    @property
    def context_tokens(self) -> int:
        """The smallest context of the models. Listed sizes are known after `connected`."""
        return min(model.context_tokens for model in self._models)

    @property
    def may_have_cut_prompt(self) -> bool:
        """Whether the model that answered last is on a server that may cut a prompt silently."""
        return self._answered.may_cut_prompts

    def learn_context(self, tokens: int) -> None:
        """Take this as the context size of the model that answered last, which cut its input."""
        self._answered.context.learn(tokens, asyncio.get_running_loop().time())

    def hold(self) -> None:
        """Keep connections open, also between turns, until `release`."""
        for model in self._models:
            model.client.hold()

    async def release(self) -> None:
        """Undo `hold`. Connections are closed when the last request has ended."""
        await asyncio.gather(*(model.client.release() for model in self._models))

    @asynccontextmanager
    async def connected(self) -> AsyncIterator[None]:
        """Look up the models, and reuse connections for the requests inside the block."""
        async with AsyncExitStack() as stack:
            for model in self._models:
                await stack.enter_async_context(model.connected())
                await model.look_up()
            yield

    async def complete(
        self,
        turn: Turn,
        messages: Sequence[Json],
        tools: Sequence[Json] = (),
        *,
        final: bool = False,
        audience: Audience | None = None,
    ) -> ModelReply | ModelError:
        """Request the next answer and add its rounds to the turn's current phase.

        `final` asks for text and no tool call; some servers ignore that. Only with an `audience`
        do the words of the answer go into the turn's draft.
        A failure is returned. Raises BudgetExhausted if a budget has no room for the request.
        In a turn of `agent` or `openai`, a stop closes the request and raises TurnStopped.
        """
        phase = state_of(turn).current_phase()
        if phase is None:
            async with turn.phase("model"):
                return await self.complete(turn, messages, tools, final=final, audience=audience)
        if not phase.rounds and not phase.auxiliary:
            _record_size(turn, phase, RequestSize.of(messages, tools), len(tools))
        phase.fail("")  # the caller goes on, so an earlier error did not end the phase
        reply = await self._first_answer(turn, phase, messages, tools, final, audience)
        if isinstance(reply, ModelError):
            phase.fail(error_kind_of(reply), reply.reason, category=reply.category)
        return reply

    async def available(self) -> ModelError | None:
        """Probe the models without a turn. Return None if one of them may answer."""
        errors = []
        for model in self._models:
            if (error := await model.available()) is None:
                self._cooldowns.pop(model, None)
                return None
            errors.append((model.spec.name, error))
        return chain_error(errors)

    async def _first_answer(
        self,
        turn: Turn,
        phase: Phase,
        messages: Sequence[Json],
        tools: Sequence[Json],
        final: bool,
        audience: Audience | None,
    ) -> ModelReply | ModelError:
        """Try the models in order, and return the first answer or error that ends the search.

        A model that has failed is skipped for a while, and its last error stands in for its answer.
        """
        clock = asyncio.get_running_loop().time
        skipped = {model: one for model, one in self._cooldowns.items() if one.until > clock()}
        if len(skipped) == len(self._models):
            skipped = {}  # all cool down, so try all; the seat's hold has caused a pause
        errors: list[tuple[str, ModelError]] = []
        for model, following in zip(self._models, [*self._models[1:], None], strict=True):
            if (cooldown := skipped.get(model)) is not None:
                error = structs.replace(
                    cooldown.error, retry_after_s=max(0.0, cooldown.until - clock())
                )
            else:
                if errors:
                    turn.checkpoint()
                reply = await model.complete(turn, phase, messages, tools, final, audience)
                if isinstance(reply, ModelReply) or reply.kind not in FALLS_BACK:
                    self._cooldowns.pop(model, None)
                    self._answered = model
                    return reply
                error = reply
                if self._take_shorter_try(turn, model, error, RequestSize.of(messages, tools)):
                    return structs.replace(error, try_smaller=True)
                # Do not skip a model for an error of this request or its tools, because other
                # seats may share this chain.
                if error.kind not in OF_ONE_REQUEST and error.cause != "tools":
                    self._cooldowns[model] = cooldown_after(
                        self._cooldowns.get(model), error, clock()
                    )
            errors.append((model.spec.name, error))
            if model.spec.name:
                _record_fallback(turn, phase, model, following, error, cooldown is not None)
        return chain_error(errors)

    def _take_shorter_try(
        self, turn: Turn, model: Model, error: ModelError, size: RequestSize
    ) -> bool:
        """Use up the turn's one try with a shorter conversation, and return True if it was left.

        Only a conversation that is larger than any that the model has accepted gets that try.
        """
        if error.cause != "conversation" or (turn.turn_id, model) in self._shortened:
            return False
        has_history = size.message_bytes and size.message_bytes + size.user_bytes > SMALL_BYTES
        if not has_history or size.total <= model.accepted_bytes:
            return False
        self._shortened.append((turn.turn_id, model))
        return True


def _record_size(turn: Turn, phase: Phase, size: RequestSize, tool_count: int) -> None:
    phase.record(
        types.PROMPT_SIZE,
        PromptSize,
        **structs.asdict(size),
        tool_count=tool_count,
        approx_tokens=size.approx_tokens,
        summary=f"{turn.seat.handle}: prompt of about {size.approx_tokens:,} tokens "
        f"with {tool_count} tool{'' if tool_count == 1 else 's'}",
    )


def _record_fallback(
    turn: Turn, phase: Phase, model: Model, to: Model | None, error: ModelError, was_skipped: bool
) -> None:
    what = f"model {model.spec.name} {'is benched' if was_skipped else 'failed'}"
    then = "no model is left" if to is None else f"next is {to.spec.name}"
    phase.record(
        types.PROVIDER_FALLBACK,
        ProviderFallback,
        from_provider_key=model.spec.name,
        to_provider_key="" if to is None else to.spec.name,
        error_kind=error.kind,
        reason=error.reason,
        benched=was_skipped,
        summary=f"{turn.seat.handle}: {what}, {then}: {error.reason}",
    )
