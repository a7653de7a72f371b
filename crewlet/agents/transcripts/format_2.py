"""Reads a log of storage format 2, which has a key for each row, as turns."""

from __future__ import annotations

from collections.abc import AsyncIterator

from msgspec.structs import replace

from crewlet.agents.log_store import LogStore, started_at
from crewlet.agents.transcripts.span import Span, raw


async def latest(log: LogStore, conversation: str) -> Span | None:
    """The rows from the log's head on; None if there are none."""
    first, values = await log.read_values()
    span = Span(conversation=conversation, log_id=log.log_id, first=first, rows=raw(values))
    return span if values else None


async def back_from(log: LogStore, like: Span, before: int, after: int) -> AsyncIterator[Span]:
    """The turns between two positions, the latest first. The oldest may have lost its start."""
    values: list[bytes] = []
    async for value in log.scan(before - 1, -1):
        before -= 1
        values.append(value)
        if started_at(value) is not None:
            if before + len(values) - 1 <= after:
                return
            yield replace(like, first=before, rows=raw(reversed(values)))
            values = []
    if values and not after:
        yield replace(like, first=before, rows=raw(reversed(values)))


async def forward(log: LogStore, like: Span, first: int) -> AsyncIterator[Span]:
    """The turns from the position `first`, or from the oldest row that has not expired."""
    low = max(1, first)
    high = like.first
    if low < high and await log.value_at(low) is None:
        while low < high:
            middle = (low + high) // 2
            found = await log.value_at(middle) is not None
            low, high = (low, middle) if found else (middle + 1, high)
    values: list[bytes] = []
    started = False
    while low + len(values) <= like.last:
        async for value in log.scan(low + len(values), 1):
            if started_at(value) is not None:
                if started:
                    yield replace(like, first=low, rows=raw(values))
                    low = low + len(values)
                    values = []
                started = True
            values.append(value)
        if low + len(values) <= like.last:  # a row has expired meanwhile, and those before it
            low = low + len(values) + 1
            values = []
            started = False
    if started:
        yield replace(like, first=low, rows=raw(values))
