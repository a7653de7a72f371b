"""Lists a seat's conversation logs, and one log's turns, page by page.

A page's cost does not grow with the store. A log's new rows stay in the bucket `open` until they
are packed into one compressed value for each turn.
"""

import re
from collections.abc import AsyncGenerator
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.agents.conversation.log_store import Numbered
from crewlet.agents.conversation.transcripts.segments import PARTS, segment_of
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.span import Span
from crewlet.agents.conversation.transcripts.sweeper import open_logs, open_span
from crewlet.agents.conversation.transcripts.transcript import DIGEST_PREFIX_CHARS
from crewlet.broker.coordination.archive import TRANSCRIPTS, newest_first

MAX_TURNS_READ_PER_ROW: Final = 20
"""A page of logs ends early after reading this many turns for each row of its limit.

Otherwise one log with very many turns would make the search endless.
"""

RECENT: Final = "r"
"""The prefix of a cursor into the logs with open rows, which are listed first.

Any other cursor is a position in the bucket of the packed turns.
"""


class LogRow(Struct, frozen=True):
    conversation: str
    last_turn: datetime


async def logs_page(
    transcripts: Transcripts, handle: str, limit: int, cursor: str = ""
) -> tuple[list[LogRow], str]:
    """Return a page of a seat's logs, the latest first, and the next page's cursor or ''.

    Logs with open rows come first. The others are found by reading the packed turns backwards, and
    a log is listed at its latest turn.
    """
    recent = await _logs_with_open_rows(transcripts, handle)
    # How many logs with open rows the earlier pages have shown: all, once the cursor is past them.
    skipped = int(cursor[1:]) if cursor.startswith(RECENT) else len(recent) if cursor else 0
    rows = sorted(recent.values(), key=_by_time, reverse=True)[skipped : skipped + limit]
    if skipped + limit < len(recent):
        return rows, f"{RECENT}{skipped + limit}"
    store = transcripts.keeping.store
    seen = {*recent, f"{handle}.{PARTS}"}
    searched = 0
    before = int(cursor) if cursor.isdecimal() else 0
    async for entry in newest_first(store, TRANSCRIPTS, f"{handle}.", before):
        last = None if entry.key in seen else await store.get(TRANSCRIPTS, entry.key)
        seen.add(entry.key)
        is_latest_turn = last is not None and last.revision == entry.revision
        searched += 1
        if (is_latest_turn and len(rows) == limit) or (
            rows and searched > MAX_TURNS_READ_PER_ROW * limit
        ):
            return sorted(rows, key=_by_time, reverse=True), str(
                store.sequence_of(entry.revision) + 1
            )
        if is_latest_turn:
            label = segment_of(store, entry).label
            rows.append(LogRow(label.conversation, label.at))
    return sorted(rows, key=_by_time, reverse=True), ""


def _by_time(row: LogRow) -> datetime:
    return row.last_turn


async def _logs_with_open_rows(transcripts: Transcripts, handle: str) -> dict[str, LogRow]:
    """The logs that have open rows, by key."""
    store = transcripts.keeping.store
    rows = {}
    for key, position in (await open_logs(store, f"{handle}.")).items():
        if (span := await open_span(store, key, position)) is not None:
            async for turn in turns_back(transcripts, handle, span.conversation):
                rows[key] = LogRow(span.conversation, turn.starts[-1][1])
                break
    return rows


async def conversations_by_digest(transcripts: Transcripts, handle: str, digest: str) -> set[str]:
    """The seat's conversations whose SHA-256 starts with these ten hex digits."""
    if not re.fullmatch(f"[0-9a-f]{{{DIGEST_PREFIX_CHARS}}}", digest):
        return set()
    store = transcripts.keeping.store
    prefix = f"{handle}.{digest}."
    found = set()
    for key, position in (await open_logs(store, prefix)).items():
        if (span := await open_span(store, key, position)) is not None:
            found.add(span.conversation)
    packed = await store.list(TRANSCRIPTS, prefix)
    return found | {segment_of(store, entry).label.conversation for entry in packed}


async def turns_page(
    transcripts: Transcripts, handle: str, conversation: str, limit: int, before: int = 0
) -> tuple[Numbered, int]:
    """Return the rows of the last `limit` turns, and the `before` for the earlier page or 0.

    With `before`, only turns that start before that position count.
    """
    turns: list[Span] = []
    more = False
    async for turn in turns_back(transcripts, handle, conversation):
        if more := len(turns) == limit:
            break
        if not before or turn.first < before:
            turns.append(turn)
    rows = [row for turn in reversed(turns) for row in turn.decoded()]
    return rows, turns[-1].first if more else 0


async def turns_back(
    transcripts: Transcripts, handle: str, conversation: str
) -> AsyncGenerator[Span]:
    """The turns of a log, the latest first. Each is read only when it is asked for."""
    async for turn in (await transcripts.reader(handle, conversation)).turns():
        yield turn
