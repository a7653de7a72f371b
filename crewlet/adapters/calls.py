"""Tells apart the calls of adapters that one handler makes in a turn.

They share the turn's log, so they run one at a time. Inside a step, an answer belongs to that step.
Outside, it ends the turn in the log, so only one agent can give it.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import Final
from weakref import WeakKeyDictionary

from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.rows import METADATA
from crewlet.turns.contract.step import step_scope

ANSWERS: Final = "answers"
"""The metadata key that maps the id of a call inside a step to its answer."""

SECOND_AGENT: Final = (
    "another agent has already answered this turn: call each one inside a `turn.step` of its own"
)
NESTED: Final = "an adapter cannot run inside another: make the inner agent a tool of the outer one"

_inside: Final = ContextVar[AgentSession | None]("adapter_call", default=None)


class _Calls:
    """The calls of one attempt."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.by_step = Counter[str]()
        self.outside_steps: object = None  # the adapter that was last called there


_calls: Final = WeakKeyDictionary[AgentSession, _Calls]()


@asynccontextmanager
async def adapter_call(session: AgentSession, adapter: object) -> AsyncIterator[str]:
    """Wait for the turn's other calls, and yield this one's id, or '' outside a step.

    The id is the same in each attempt. Raises ValueError for a call that cannot be served.
    """
    if _inside.get() is session:  # it would wait for itself
        raise ValueError(NESTED)
    calls = _calls.setdefault(session, _Calls())
    step = step_scope()
    calls.by_step[step] += 1
    call_id = f"{step} {calls.by_step[step]}" if step else ""
    async with calls.lock:
        if not step:
            if session.log.answer is not None and calls.outside_steps not in (None, adapter):
                raise ValueError(SECOND_AGENT)
            calls.outside_steps = adapter
        token = _inside.set(session)
        try:
            yield call_id
        finally:
            _inside.reset(token)


def logged_answer(log: ConversationLog, call_id: str) -> str | None:
    """Return what this call has answered in an earlier attempt, or None."""
    if not call_id:
        return log.answer
    this_turn = log.messages[log.turn_index :]
    metas = (one.get(METADATA, {}).get(ANSWERS, {}) for one in this_turn)
    return next((one[call_id] for one in metas if call_id in one), None)
