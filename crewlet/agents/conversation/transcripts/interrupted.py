"""Keeps a copy, which never expires, of each turn that was archived before its end.

The rows of a conversation's log are packed into segments, which expire. But an unfinished turn may
wait longer than that: for a person, a paused seat or the replay of its dead letter. If all segments
have expired by then, the turn resumes from the log's latest copy.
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
"""How long after its turn began a copy is always kept.

The sweep collects `open_ids` first, and so may miss a turn that began just before or during that.
"""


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
        self._known = sorted(found, key=_sort_key)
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
            if _sort_key(copy) < _sort_key(turn) and _is_continued_by(copy, turn):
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


def _sort_key(turn: Span) -> tuple[datetime, int]:
    _, began = turn.starts[-1]
    return began, turn.last


def _is_continued_by(copy: Span, turn: Span) -> bool:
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

    `open_ids` are the ids of the messages and turns that have not ended. Return the ids in the
    copies that stay. Raises StoreUnavailable."""
    kept: set[str] = set()
    # A stored name is the log's key, and then two more parts: the turn, and `rows`.
    for key in sorted({name.rsplit(".", 2)[0] for name in await store.names(INTERRUPTED, "")}):
        copies = Copies(store, key)
        is_in_use = bool(await store.names(OPEN_TURNS, f"{key}."))
        last = await Segments(store, key).last()
        latest = None if last is None else (last.label.log_id, last.label.last)
        for copy in await copies.read():
            began, _ = _sort_key(copy)
            is_open = now < began + MARGIN or not ids_in(copy).isdisjoint(open_ids)
            if is_open or is_in_use or latest == (copy.log_id, copy.last):
                kept |= ids_in(copy)
            else:
                await copies.erase(copy)
    return kept
