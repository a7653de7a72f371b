"""Decides whether an answer is the result of an item, and so worth posting unasked. No I/O."""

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
    """Whether the turn's answer reports finished work on the item `key`.

    That is so if the turn has a verdict, if its review gave none because of stale inputs, if it has
    pushed, or if it has set the item to review, done or dropped.
    """
    if logged.end is not None and logged.end.verdict:
        return True
    if state.has_pushed or state.lacks_verdict:
        return True
    made = (write for write in logged.writes.values() if write.status == "succeeded")
    return any(_finishes(write, key) for write in made)


def _finishes(write: Write, key: str) -> bool:
    """Whether this tool call has left the item `key` in review, done or dropped."""
    if write.tool == "work_update":
        with suppress(msgspec.DecodeError):
            item = msgspec.json.decode(write.result, type=_Updated)
            return item.key == key and item.state in _FINISHED
    return False
