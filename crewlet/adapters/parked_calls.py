"""Keeps a note of a model's call that waits for a person, and of the calls after it.

A call stays open in the log only until the conversation's next answer. If another task has a turn
meanwhile, the resumed one finds its calls here, so the model need not choose them again.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.calls.asked_calls import MAX_CALLS
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.log_state import KEPT_FOR
from crewlet.agents.models.reply import Call
from crewlet.turns.contract.step import step_scope

NOTE: Final = "parked_calls"


class _Noted(Struct, frozen=True):
    """A call belongs to its `step`, or outside steps to its turn. `at` is when that turn began."""

    call: Call
    step: str
    turn_id: str
    at: datetime


class ParkedCalls:
    """The noted calls as the running step sees them. Methods raise the errors of the log."""

    def __init__(self, log: ConversationLog, turn_id: str) -> None:
        self._log = log
        self._turn_id = turn_id

    def own(self) -> list[Call]:
        step = step_scope()
        in_step = (one for one in self._noted() if one.step == step)
        return [one.call for one in in_step if step or one.turn_id == self._turn_id]

    async def add(self, calls: Iterable[Call]) -> None:
        own, at = self.own(), self._turn_began()
        new = [_Noted(call, step_scope(), self._turn_id, at) for call in calls if call not in own]
        await self._save([*self._noted(), *new])

    async def remove(self, call: Call) -> None:
        """Forget a call that has its result. Outside steps, any turn may have made it."""
        done = (call, step_scope())
        await self._save([one for one in self._noted() if (one.call, one.step) != done])

    def _noted(self) -> list[_Noted]:
        return msgspec.json.decode(self._log.note(NOTE) or "[]", type=list[_Noted])

    def _turn_began(self) -> datetime:
        assert self._log.state.start is not None
        return self._log.state.start.at

    async def _save(self, noted: list[_Noted]) -> None:
        """A cancelled task never comes back for its calls, so old ones are left out."""
        kept = [one for one in noted if self._turn_began() - one.at < KEPT_FOR][-MAX_CALLS:]
        await self._log.set_note(NOTE, msgspec.json.encode(kept).decode() if kept else "")
