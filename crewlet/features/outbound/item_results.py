"""Decides whether an answer that no change has asked for is the result of an item. No I/O."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.rows import Write
from crewlet.turns.contract.attempt_state import AttemptState

_FINISHED: Final = ("review", "done", "dropped")


class _Updated(Struct, frozen=True):
    key: str
    state: str


def is_result(logged: LogState, state: AttemptState, key: str) -> bool:
    """With a check, a claim or a new commit gives the answer a verdict."""
    if logged.end is not None and logged.end.verdict:
        return True
    if state.has_pushed or state.lacks_verdict:
        return True
    made = (write for write in logged.writes.values() if write.status == "succeeded")
    return any(_finishes(write, key) for write in made)


def _finishes(write: Write, key: str) -> bool:
    if write.tool == "work_update":
        with suppress(msgspec.DecodeError):
            item = msgspec.json.decode(write.result, type=_Updated)
            return item.key == key and item.state in _FINISHED
    return False
