"""Finds the writing tool calls that earlier attempts have made, so that a retry repeats none.

A turn sends a mail and then fails. Its retry must know that the mail is out. The conversation's log
has only short summaries of its latest turns, which may have lost that call. So the store keeps the
full log rows of each unfinished attempt while its work is open, and this module picks the writing
calls out of them. It does no I/O.
"""

from collections.abc import Iterable, Mapping
from datetime import datetime

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import Numbered
from crewlet.agents.conversation.memory.log_state import LEFT_OUT, LogState
from crewlet.agents.conversation.rows import Events, Write


def earlier_writes(
    retry: Events, attempts: Iterable[Numbered], task_sent_at: Mapping[str, datetime]
) -> list[Write]:
    """Return the writing tool calls of earlier attempts at the same work, the oldest first.

    - `retry` is the log row with the turn id and the event ids of the attempt that now begins.
    - `attempts` has the log rows of each earlier turn that may be such an attempt, oldest first.
    - `task_sent_at` maps an event id to its time of sending, if the sender has chosen that id.
    """
    by_position: dict[int, Write] = {}
    for attempt in map(_state_of, attempts):
        if _is_same_work(attempt, retry, task_sent_at):
            for position, write in attempt.writes.items():
                # If the model's provider refused a request of that attempt, the arguments may be
                # the cause. With them, it would refuse the retry too.
                shown = replace(write, arguments=LEFT_OUT) if attempt.refused else write
                by_position[position] = shown
    return list(by_position.values())


def _is_same_work(attempt: LogState, retry: Events, task_sent_at: Mapping[str, datetime]) -> bool:
    """Whether the attempt is an unanswered run of the same turn, or had one of the same events.

    A sender may reuse an old task's id for a new task. The times of sending tell the two apart, so
    that the new task does not inherit the old one's calls.
    """
    is_same_turn = attempt.turn_id == retry.turn_id and attempt.answer is None
    event_ids = set(retry.ids) - attempt.reused(task_sent_at)
    return is_same_turn or not event_ids.isdisjoint(attempt.event_ids)


def _state_of(rows: Numbered) -> LogState:
    """Return the state that a turn's log rows add up to."""
    state = LogState()
    for position, row in rows:
        state.apply(position, row)
    return state
