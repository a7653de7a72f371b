"""Keeps a copy, which never expires, of each turn that was packed away before its end.

A log's rows are packed into segments, which expire. But an unfinished turn may wait longer than
that: for a person, a paused seat or the replay of its dead letter. A log whose segments have all
expired goes on from its latest copy.
"""

from collections.abc import Callable, Collection
from datetime import datetime, timedelta
from typing import Final

from crewlet.agents.conversation.log_store import FencedValues, encoded
from crewlet.agents.conversation.rows import Events
from crewlet.agents.conversation.transcripts.segments import Segments
from crewlet.agents.conversation.transcripts.span import STORED, Span, span_decoder
from crewlet.broker.coordination.archive import OPEN_TURNS, Archive
from crewlet.broker.coordination.store import OWNERSHIP, Bucket
from crewlet.broker.coordination.table import BYTES, StoreTable

INTERRUPTED: Final = Bucket("interrupted", log=OWNERSHIP)

_ROWS: Final = ".rows"
_COPY: Final = "{handle}.{short}.{rest}.{turn}" + _ROWS
COPIES: Final = StoreTable(INTERRUPTED, _COPY, STORED, until="its work has ended", erasure="delete")
COPY_PARTS: Final = StoreTable(
    INTERRUPTED, _COPY + "-{part}", BYTES, until=COPIES.until, erasure="delete"
)

MARGIN: Final = timedelta(hours=1)
"""A sweep may not have seen the messages of a turn that began just before or during it."""


class Copies:
    """The copies of the log with this `key`. Every method raises StoreUnavailable."""

    def __init__(self, store: Archive, key: str) -> None:
        self._store = store
        self._values = FencedValues(store, INTERRUPTED)
        self._key = key
        self._known: list[Span] | None = None
        """What the last `read` found, so that a turn's packing need not read again."""

    async def read(self) -> list[Span]:
        """Return the copies, the oldest turn first."""
        keys = await self._store.names(INTERRUPTED, f"{self._key}.")
        keys = [key for key in keys if key.endswith(_ROWS)]
        values = [await self._values.read(key, span_decoder.decode) for key in keys]
        found = [one for one in values if isinstance(one, Span)]
        self._known = sorted(found, key=_order)
        return self._known

    async def follow(self, turn: Span) -> None:
        """Update the copies before a turn is packed.

        It copies the turn if that has not ended, and erases the copies of its earlier attempts.
        """
        earlier = await self.read() if self._known is None else self._known
        if not turn.ended:
            self._known = [*earlier, turn]
            await self._values.create(self._name(turn) + _ROWS, encoded(turn))
        for copy in earlier:
            if _order(copy) < _order(turn) and _goes_on_in(copy, turn):
                await self.erase(copy)

    async def rewrite(self, edit: Callable[[Span], Span]) -> None:
        """Store each copy again with its rows edited, and then delete all earlier values.

        Raises Conflict if another write comes first.
        """
        prefix = f"{self._key}."
        revisions = {one.key: one.revision for one in await self._store.list(INTERRUPTED, prefix)}
        for key in (key for key in revisions if key.endswith(_ROWS)):
            if isinstance(copy := await self._values.read(key, span_decoder.decode), Span):
                await self._values.update(key, encoded(edit(copy)), revisions[key])
        if revisions:
            await self._store.erase(INTERRUPTED, prefix, max(revisions.values()))

    async def erase(self, copy: Span) -> None:
        name = self._name(copy)
        if (entry := await self._store.get(INTERRUPTED, name + _ROWS)) is not None:
            await self._store.erase(INTERRUPTED, f"{name}.", entry.revision)

    def _name(self, turn: Span) -> str:
        return f"{self._key}.{turn.log_id}-{turn.last}"


def _order(turn: Span) -> tuple[datetime, int]:
    _, began = turn.starts[-1]
    return began, turn.last


def _goes_on_in(copy: Span, turn: Span) -> bool:
    """Whether `turn` continues the copied turn: the same rows, the same id, or all its messages."""
    if (copy.log_id, copy.first) == (turn.log_id, turn.first):
        return True
    before, after = _events(copy), _events(turn)
    if before and after and before[-1].turn_id == after[0].turn_id:
        return True
    return {id for row in before for id in row.ids} <= ids_in(turn)


def _events(span: Span) -> list[Events]:
    return [row for _, row in span.decoded() if isinstance(row, Events)]


def ids_in(span: Span) -> set[str]:
    """The ids of the messages and of the turns in these rows."""
    return {id for row in _events(span) for id in (row.turn_id, *row.ids)}


async def erase_ended_copies(store: Archive, open_ids: Collection[str], now: datetime) -> set[str]:
    """Erase the copies that neither open work nor a log's next turn needs.

    Return the ids in those that stay. Raises StoreUnavailable."""
    kept: set[str] = set()
    for key in sorted({name.rsplit(".", 2)[0] for name in await store.names(INTERRUPTED, "")}):
        copies = Copies(store, key)
        is_in_use = bool(await store.names(OPEN_TURNS, f"{key}."))
        last = await Segments(store, key).last()
        latest = None if last is None else (last.label.log_id, last.label.last)
        for copy in await copies.read():
            began, _ = _order(copy)
            is_open = now < began + MARGIN or not ids_in(copy).isdisjoint(open_ids)
            if is_open or is_in_use or latest == (copy.log_id, copy.last):
                kept |= ids_in(copy)
            else:
                await copies.erase(copy)
    return kept
