"""The `agent` handler, which runs a seat's turns with the company's models and its tools.

`LoopHandler` is the part that it shares with the `openai` handler. The rounds are in `loop`.
"""

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

from crewlet.agents.calls.briefing import briefing_for, keep_system, keep_tools
from crewlet.agents.calls.session import AgentSession, agent_session
from crewlet.agents.limits import Limits
from crewlet.agents.loop import PHASE, LoopSettings, ModelLoop, definitions_for
from crewlet.agents.models import ModelChain
from crewlet.agents.models.prices import price_list
from crewlet.agents.stops.safety_stop import unless_stopped
from crewlet.company.sections.agent import DEFAULT_ROUNDS, AgentSpec
from crewlet.company.sections.models import ModelSpec
from crewlet.errors import ConfigError
from crewlet.events.phases import Round
from crewlet.turns.contract.turn import Ack, Misconfigured, Outcome, Turn, Unavailable

if TYPE_CHECKING:
    import httpx2


class LoopHandler:
    """Runs turns with a chain of models. CallableHandler wraps it and enforces the timeout."""

    def __init__(self, chain: ModelChain, settings: LoopSettings) -> None:
        self.provider = chain.provider
        self.model_connections = chain
        self._chain = chain
        self._settings = settings

    async def __call__(self, turn: Turn) -> Outcome:
        session = await agent_session(turn, flush=False)  # the loop flushes before it acts
        if (answer := session.log.answer) is not None:  # an earlier attempt has answered already
            return Ack(answer or None)
        return await unless_stopped(turn, session.log, partial(self._work, turn, session))

    async def _work(self, turn: Turn, session: AgentSession) -> Outcome:
        settings = self._settings
        briefing = await briefing_for(
            turn,
            session,
            settings.system,
            tools=settings.tools,
            asks_people=settings.asks_people,
            may_be_silent=settings.may_be_silent,
            tells_posting=True,
        )
        await keep_system(session, briefing.system)
        await keep_tools(session, definitions_for(briefing, session.log.messages))
        async with self._chain.connected(), turn.phase(PHASE):
            return await ModelLoop(turn, session, self._chain, settings, briefing).run()

    async def available(self) -> Unavailable | None:
        """Check without a turn whether a model answers."""
        error = await self._chain.available()
        return None if error is None else Unavailable(error.reason, error.retry_after_s)


class Agent(LoopHandler):
    """The handler `agent`. Raises ConfigError if it names a model that `models` lacks."""

    def __init__(
        self,
        spec: AgentSpec,
        models: Mapping[str, ModelSpec],
        transport: httpx2.AsyncBaseTransport | None = None,
    ) -> None:
        if not spec.models or any(name not in models for name in spec.models):
            raise ConfigError("`agent.models` must name entries of the company's `models`")
        self._models = [models[name] for name in spec.models]
        chain = ModelChain(self._models, transport)
        rounds = spec.rounds or chain.rounds or DEFAULT_ROUNDS
        settings = LoopSettings(
            system=spec.system,
            limits=Limits(rounds=rounds, tokens=spec.max_tokens, usd=spec.max_cost_usd),
            tools=self._models[0].endpoint.tools,
            may_be_silent=True,
            asks_people=True,
        )
        super().__init__(chain, settings)

    async def __call__(self, turn: Turn) -> Outcome:
        for model in self._models if self._settings.limits.usd else ():
            if (await price_list(model)).cost_usd(Round(input_tokens=1)) is None:
                reason = f"`max_cost_usd` needs the price of the model {model.name}"
                return Misconfigured(reason, f"set `models.{model.name}.price`")
        return await super().__call__(turn)
