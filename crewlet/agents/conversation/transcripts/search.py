"""Reads all that is stored of one log, for an erasure or a migration that may write it again."""

from collections.abc import AsyncIterator

from crewlet.agents.conversation.transcripts.interrupted import INTERRUPTED, Copies
from crewlet.agents.conversation.transcripts.segments import PARTS, Segments
from crewlet.agents.conversation.transcripts.span import Span
from crewlet.agents.conversation.transcripts.sweeper import open_span
from crewlet.agents.conversation.transcripts.transcript import positions_in
from crewlet.broker.coordination.archive import OPEN_TURNS, TRANSCRIPTS, Archive


def log_key(row_key: str) -> str:
    """Return the key of the log to which an open row, a copy of a turn or a segment belongs."""
    return ".".join(row_key.split(".")[:3])


async def log_keys(store: Archive) -> list[str]:
    """Return the sorted keys of all logs. Raises StoreUnavailable."""
    stored = [await store.names(bucket, "") for bucket in (OPEN_TURNS, INTERRUPTED, TRANSCRIPTS)]
    return sorted(
        {log_key(key) for keys in stored for key in keys if not key.endswith(f".{PARTS}")}
    )


async def stored_spans(store: Archive, key: str) -> AsyncIterator[Span]:
    """Yield the log's open rows, its interrupted turns and its segments. Raises StoreUnavailable.

    The segments come last, so that rows which packing moves there meanwhile are not missed.
    """
    for position in positions_in(await store.names(OPEN_TURNS, f"{key}.")):
        if span := await open_span(store, key, position):
            yield span
    for copy in await Copies(store, key).read():
        yield copy
    segments = Segments(store, key)
    for segment in await segments.all():
        if turn := await segments.rows_of(segment):
            yield turn


def text_of(span: Span) -> str:
    """Return the JSON of the span's rows, to search it."""
    return b"".join(span.rows).decode(errors="replace")
