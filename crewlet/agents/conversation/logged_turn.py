"""Finds the entries of one turn in its seat's conversation logs."""

from collections.abc import AsyncIterator
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct

from crewlet.agents.conversation.log_store import Numbered
from crewlet.agents.conversation.transcripts.listing import logs_page, turns_back
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.turn_entries import Entry, entries_of
from crewlet.turns.context import log_of_event

SKEW: Final = timedelta(seconds=5)
"""The attempts of a turn may have run on nodes whose clocks differ."""

OTHER_LOGS: Final = 20
"""A colleague's answer continues the asking turn's log, so the latest logs are searched."""


class Position(Struct, frozen=True, kw_only=True):
    """Where a turn's rows are. `last` is the last row of a running turn, and 0 before its first.

    `progress` says what a running turn does, as in a task's status.
    """

    seat: str
    conversation: str
    started_at: datetime
    ended_at: datetime | None = None
    running: bool = True
    last: int = 0
    events: tuple[str, ...] = ()
    progress: str = ""


async def entries_at(logs: Transcripts, turn: Position, turn_id: str) -> list[Entry]:
    """Return the turn's entries, or [] if no log has it. Raises StoreUnavailable."""
    async for conversation in _logs(logs, turn):
        if entries := entries_of(await _rows_since(logs, turn, conversation), turn_id, turn.events):
            return entries
    return []


async def _logs(logs: Transcripts, turn: Position) -> AsyncIterator[str]:
    """The logs that may have the turn, the likeliest first."""
    named = [turn.conversation] if turn.conversation else [*map(log_of_event, turn.events)]
    for conversation in named:
        yield conversation
    recent, _ = await logs_page(logs, turn.seat, OTHER_LOGS)
    for log in recent:
        if log.conversation not in named:
            yield log.conversation


async def _rows_since(logs: Transcripts, turn: Position, conversation: str) -> Numbered:
    """Return the log's rows for the time of the turn.

    They begin at the last `start` row before the turn began, because the turn may have continued
    that earlier one.
    """
    parts: list[Numbered] = []
    async for span in turns_back(logs, turn.seat, conversation):
        started_at = span.starts[-1][1]
        if turn.ended_at is None or started_at <= turn.ended_at + SKEW:
            parts.append(span.decoded())
        if started_at < turn.started_at - SKEW:
            break
    return [row for part in reversed(parts) for row in part]
