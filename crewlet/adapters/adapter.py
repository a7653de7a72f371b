"""`Adapter` is the base of the handlers that run an agent of pydantic-ai, LangGraph or OpenAI.

It does what is the same for every framework: it opens the turn's log, stops the run if the turn
must stop, and turns the run's output or error into an outcome. Each subclass supplies `drive` and
`ending_of`.

A framework turns the exception of a tool into text for its model. So if the turn must end during a
call, as for an approval or a lost seat, that error is kept in `run.halt`. It then outranks whatever
the framework returns or raises.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable
from functools import cached_property, partial
from typing import Any, ClassVar

import msgspec

from actors.tasks import cancel_and_wait
from crewlet.adapters.calls import adapter_call, logged_answer
from crewlet.adapters.endings import NoAnswer
from crewlet.adapters.run import FrameworkRun, Waits
from crewlet.adapters.watch import install, watching
from crewlet.agents.calls.briefing import briefing_for
from crewlet.agents.calls.session import AgentSession, agent_session
from crewlet.agents.conversation.compaction import halve_earlier
from crewlet.agents.loop import PHASE, outcome_for
from crewlet.agents.models.answers.thinking import without_thinking
from crewlet.agents.models.exceptions import classified
from crewlet.agents.stops.few_attempts import FEW_ATTEMPTS, has_own_attempts
from crewlet.agents.stops.safety_stop import unless_stopped
from crewlet.common.json_values import Changed, NotJson, as_json
from crewlet.errors import ConfigError
from crewlet.turns.contract.outcomes import Unanswered, Unusable, reason_of
from crewlet.turns.contract.turn import Abandon, Ack, Nak, Outcome, Suspend, Turn, state_of


class Adapter(ABC):
    """A seat's handler that runs an agent of one framework."""

    name: ClassVar[str]

    def __init__(self, stream: bool = False) -> None:
        self._streams = stream
        install()

    @cached_property
    def _untagged(self) -> set[str]:
        """The models that begin an answer with thinking, but without its opening tag.

        It is shared between runs, so that a later draft hides that thinking from its start.
        """
        return set()

    @abstractmethod
    async def drive(self, run: FrameworkRun) -> object:
        """Run the agent on `run.history()` and return its output. Raises NoAnswer."""

    @abstractmethod
    def ending_of(self, error: Exception) -> NoAnswer | None:
        """Return why there is no answer if the framework has raised this error, else None."""

    async def __call__(self, turn: Turn) -> Outcome:
        session = await agent_session(turn, for_model=True)
        # A user's handler may call several adapters, each inside a `turn.step`. Such a call has a
        # `call_id`, under which its answer is logged. Without one, the answer ends the turn.
        async with adapter_call(session, self) as call_id:
            if (answer := logged_answer(session.log, call_id)) is not None:
                return Ack(answer or None)
            work = partial(self._work, turn, session, call_id)
            outcome = await unless_stopped(turn, session.log, work)
        # Inside a step, a failure is raised. If it were returned, the step would store it.
        if call_id and not isinstance(outcome, Ack):
            raise Unanswered(outcome)
        return outcome

    async def _work(self, turn: Turn, session: AgentSession, call_id: str) -> Outcome:
        briefing = await briefing_for(turn, session, "", tools=True, asks_people=False)
        async with turn.phase(PHASE) as phase:
            run = FrameworkRun(self.name, turn, session, briefing, phase, self._untagged)
            try:
                output = await self._until_it_fits(run)
                run.raise_if_halted()
            except Exception as error:
                if (outcome := await self._outcome(run, run.halt or error)) is not None:
                    return outcome
                run.raise_if_halted()  # the framework may have wrapped that error
                raise
            finally:
                await run.meter.close()
            try:
                return await run.finish(_as_text(output), call_id)
            except Changed as error:
                return Unusable(reason_of(f"the agent's output is {error}"))

    async def _until_it_fits(self, run: FrameworkRun) -> object:
        """Run the agent, and again with a shorter history each time that it is too long.

        The size of the model's context is not known here. Only the provider's refusal shows it.
        """
        while True:
            await run.resume()
            try:
                return await self._until_stopped(run)
            except Exception as error:
                is_too_long = run.meter.has_failed and classified(error).kind == "too_long"
                if run.halt or not is_too_long or not await halve_earlier(run.session.log):
                    raise

    async def _until_stopped(self, run: FrameworkRun) -> object:
        """Run `drive`. If the turn must stop, cancel it as soon as no seat's tool is running."""
        with watching(run.meter.watch):
            working = asyncio.create_task(self.drive(run))
        stopping = asyncio.create_task(run.turn.stopping())
        try:
            await asyncio.wait((working, stopping), return_when=asyncio.FIRST_COMPLETED)
            if not working.done():
                async with run.calling:
                    run.turn.checkpoint()
            return await working
        finally:
            await cancel_and_wait(working)
            await cancel_and_wait(stopping)

    async def _outcome(self, run: FrameworkRun, error: Exception) -> Outcome | None:
        """Return the turn's outcome for the error that has ended the run.

        Returns None if the error should be raised instead. That is so for an error of the agent's
        own code, which the node reports with its traceback.
        """
        if isinstance(error, Waits):
            return Suspend(error.run_id)
        if run.meter.note_stop(error) or run.halt is not None:
            return None
        if ending := error if isinstance(error, NoAnswer) else self.ending_of(error):
            return await _without_answer(run, ending)
        if not run.meter.has_failed:  # the error is not that of a model request
            return None
        failure = classified(error)
        if failure.cause == "unknown" and not failure.is_invalid:
            await run.session.log.refused(failure.kind)
            return None
        if failure.kind == "declined":
            return await _without_answer(run, NoAnswer("declined", failure.reason))
        run.phase.fail(failure.kind, failure.reason)
        await run.session.log.refused(failure.kind)
        return outcome_for(run.turn, failure)


async def _without_answer(run: FrameworkRun, ending: NoAnswer) -> Outcome:
    """Return the outcome of a run that has ended without an answer.

    Where the turn gives up, its `guard` is set, so that a person is told. Without it, an `Abandon`
    would pass for the handler's own decision, which is not reported.
    """
    if ending.kind == "blocked" or ending.kind == "declined":
        state_of(run.turn).guard = "abandoned"
        run.phase.fail("declined", ending.reason)
        await run.session.log.refused(ending.kind)
        return Abandon(ending.reason)
    if ending.kind == "broken":
        run.phase.fail("broken", ending.reason)
        return Nak(ending.reason)
    run.phase.fail("no_reply", ending.reason)
    if ending.kind == "mistake":  # the model gave an unusable answer, and may do better next time
        mistakes = await run.log_mistake(ending.reason)
        # Give up at every FEW_ATTEMPTS-th mistake, and not from then on. A replay of the dead
        # letter goes on with the same log and its count, and must get as many attempts.
        if mistakes % FEW_ATTEMPTS or has_own_attempts(run.turn):
            return Nak(ending.reason)
    state_of(run.turn).guard = "max_iter"
    if ending.kind == "limit" and run.session.wrote:
        return Abandon(ending.reason)
    return Nak(ending.reason, retry=False)


def refuse_options(options: Collection[str], reserved: Iterable[str]) -> None:
    """Raise ConfigError if the user's `options` include one that the adapter sets itself."""
    if taken := sorted(set(reserved).intersection(options)):
        raise ConfigError(f"the adapter sets {', '.join(taken)} itself: leave it out")


def _as_text(output: object) -> str:
    if output is None or isinstance(output, str):
        return without_thinking(output or "")
    try:
        return as_json(output).decode()
    except Changed:
        raise
    except NotJson:
        return msgspec.json.encode(output, enc_hook=_dumped).decode()


def _dumped(value: Any) -> object:
    return value.model_dump(mode="json") if hasattr(value, "model_dump") else str(value)
