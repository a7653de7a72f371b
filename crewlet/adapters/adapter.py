"""What all adapters share: the course of a turn around one run of a framework."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable
from typing import Any, ClassVar

import msgspec

from actors.tasks import cancel_and_wait
from crewlet.adapters.run import FrameworkRun, Waits
from crewlet.agents.briefing import briefing_for
from crewlet.agents.loop import PHASE, outcome_for
from crewlet.agents.models.exceptions import classified
from crewlet.agents.session import agent_session
from crewlet.errors import ConfigError
from crewlet.turns.contract.outcomes import raised
from crewlet.turns.contract.turn import Abandon, Ack, Nak, Outcome, Suspend, Turn, state_of


class Adapter(ABC):
    """A handler. `limits` are the framework's errors for a run that has had too many rounds."""

    name: ClassVar[str]
    limits: ClassVar[tuple[type[Exception], ...]]

    @abstractmethod
    async def drive(self, run: FrameworkRun) -> object:
        """Run the agent on `run.history()` and return its output."""

    async def __call__(self, turn: Turn) -> Outcome:
        session = await agent_session(turn)
        if (answer := session.log.answer) is not None:
            return Ack(answer or None)
        briefing = await briefing_for(turn, session, "", tools=True, asks_people=False)
        async with turn.phase(PHASE) as phase:
            run = FrameworkRun(self.name, turn, session, briefing, phase)
            try:
                await run.resume()
                output = await self._until_stopped(run)
                run.raise_if_halted()
            except Exception as error:
                if (outcome := self._outcome(run, run.halt or error)) is not None:
                    return outcome
                run.raise_if_halted()  # the framework may have wrapped that error
                raise
            finally:
                await run.meter.close()
            return await run.finish(_as_text(output))

    async def _until_stopped(self, run: FrameworkRun) -> object:
        """A stop cancels the framework at once, except that it waits for a seat's tool."""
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

    def _outcome(self, run: FrameworkRun, error: Exception) -> Outcome | None:
        """None if the error is the agent's own, which the node reports with its traceback."""
        if isinstance(error, Waits):
            return Suspend(error.run_id)
        if run.halt is not None:
            return None
        if isinstance(error, self.limits):
            reason = raised(error).reason
            state_of(run.turn).guard = "max_iter"
            run.phase.fail("no_reply", reason)
            return Abandon(reason) if run.session.wrote else Nak(reason, retry=False)
        if run.meter.has_failed and (found := classified(error)).cause != "unknown":
            run.phase.fail(found.kind, found.reason)
            return outcome_for(found)
        return None


def refuse_options(options: Collection[str], own: Iterable[str]) -> None:
    if taken := sorted(set(own).intersection(options)):
        raise ConfigError(f"the adapter sets {', '.join(taken)} itself: leave it out")


def _as_text(output: object) -> str:
    if output is None or isinstance(output, str):
        return output or ""
    return msgspec.json.encode(output, enc_hook=_dumped).decode()


def _dumped(value: Any) -> object:
    return value.model_dump(mode="json") if hasattr(value, "model_dump") else str(value)
