"""Keeps a note of a model's call that waits for approval, and of the open calls beside it.

The conversation's next turn may close these calls in the log. Their own step or turn then logs them
again as open calls, so they are made like any others, and the model need not choose them again.

A note is dropped before any of its calls is begun. So no crash can open a call that was made.
"""

from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.log_state import OpenCall
from crewlet.agents.conversation.rows import Note
from crewlet.agents.models.reply import Call
from crewlet.agents.services import agents_of
from crewlet.turns.contract.step import step_scope
from crewlet.turns.contract.turn import Turn

NOTE: Final = "parked_calls"


class Noted(Struct, frozen=True, kw_only=True):
    """The open calls of the answer at `position`, which wait for the request `run_id`.

    They belong to their `step`, or outside steps to their turn. `told` has the positions of the
    writes whose outcome the model knew: an equal call among `calls` is meant as a new one.
    """

    calls: tuple[Call, ...]
    position: int
    told: frozenset[int]
    run_id: str
    step: str
    turn_id: str


class ParkedCalls:
    """The noted calls, as the running step sees them. Methods raise the errors of the log."""

    def __init__(self, log: ConversationLog, turn: Turn) -> None:
        self._log = log
        self._turn = turn

    async def add(
        self, asking: OpenCall, calls: tuple[Call, ...], run_id: str, before: Noted | None
    ) -> None:
        """Note that the `calls` wait with `asking`. `before` is what `drop` returned for them."""
        step = step_scope()
        known = (
            one.position
            for one in self._log.state.writes.values()
            if one.result_position
            and (one.status == "succeeded" or one.result_position < asking.position)
        )
        # Outside steps, turns share a request, and its end resumes only the turn that has asked.
        noted = [*self._noted(), *([before] if before else ())]
        shared = [one for one in noted if (one.run_id, one.step) == (run_id, step)]
        new = Noted(
            calls=calls,
            position=asking.position,
            told=asking.told.union(known),
            run_id=run_id,
            step=step,
            turn_id=shared[0].turn_id if shared else self._turn.turn_id,
        )
        await self._stage([*(one for one in self._noted() if one not in shared), new])
        await self._log.flush()

    async def drop(self, position: int) -> Noted | None:
        """Drop the note of an answer with the log's next write, and return it."""
        noted = self._noted()
        await self._stage([one for one in noted if one.position != position])
        return next((one for one in noted if one.position == position), None)

    async def drop_refused(self) -> None:
        """Drop the notes whose request has ended without a yes, as by a cancel, or is gone."""
        agents = agents_of(self._turn)
        if agents is None or agents.approvals is None:
            return
        for one in self._noted():
            with self._log.guarded():
                verdict = await agents.approvals.verdict_of(self._turn, one.run_id)
            if verdict is not None and verdict.answer != "yes":
                await self.drop(one.position)

    def closed(self) -> Noted | None:
        """Return the calls of this step or turn that are no longer open in the log, or None."""
        step = step_scope()
        still_open = {one.position for one in self._log.state.open_calls}
        for one in self._noted():
            is_own = one.step == step and (bool(step) or one.turn_id == self._turn.turn_id)
            if is_own and one.position not in still_open:
                return one
        return None

    def _noted(self) -> list[Noted]:
        return msgspec.json.decode(self._log.note(NOTE) or "[]", type=list[Noted])

    async def _stage(self, noted: list[Noted]) -> None:
        if noted != self._noted():
            text = msgspec.json.encode(noted, order="deterministic").decode() if noted else ""
            await self._log.stage(Note(key=NOTE, text=text))
