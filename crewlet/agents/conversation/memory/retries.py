"""Finds the writing tool calls that earlier attempts have made, so that a retry repeats none.

If a turn fails after it has sent a mail, its retry must know that. The log's summaries of earlier
turns are too short and too few for this. So the store keeps each unfinished attempt whole for as
long as its work is open, and a retry copies the writes into its own `events` row. No I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import Numbered
from crewlet.agents.conversation.memory.log_state import LEFT_OUT, LogState
from crewlet.agents.conversation.rows import Events, Write


def earlier_writes(
    row: Events, attempts: Iterable[Numbered], sent: Mapping[str, datetime]
) -> list[Write]:
    """The writes of the `attempts`, oldest first, at the events of `row` or at its turn.

    `sent` has the time of each event that is a task with an id."""
    writes: dict[int, Write] = {}
    for state in map(_state_of, attempts):
        same_tasks = set(row.ids) - state.reused(sent)
        is_resumed = state.turn_id == row.turn_id and state.answer is None
        if is_resumed or not same_tasks.isdisjoint(state.event_ids):
            for position, write in state.writes.items():
                # The provider may have refused the turn because of these arguments.
                writes[position] = replace(write, arguments=LEFT_OUT) if state.refused else write
    return list(writes.values())


def _state_of(rows: Numbered) -> LogState:
    state = LogState()
    for position, row in rows:
        state.apply(position, row)
    return state
