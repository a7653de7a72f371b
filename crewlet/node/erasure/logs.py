"""Deletes an erased conversation's logs, and removes its lessons and episodes from other logs.

A turn's log has a copy of each lesson or episode that the turn was shown. The erasure's scope lists
what must change, as parts of these kinds:

- `log`: a log of the conversation. It is deleted.
- `reader`: a log of another conversation that has such a copy. It is written again without it.
- `piece`: the sequence of the last piece of one of those logs (see `LogEraser`).
- `moved`: a log that is written again unchanged, only because of its pieces.
- `unreadable`: a damaged log that may have a copy. It stays, and is reported.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from crewlet.agents.conversation import copies
from crewlet.agents.conversation.injected_texts import edited
from crewlet.agents.conversation.log_store import FencedValues
from crewlet.agents.conversation.memory.handover import PROGRAM_SESSION
from crewlet.agents.conversation.rows import Events
from crewlet.agents.conversation.transcripts import interrupted, segments, span
from crewlet.agents.conversation.transcripts.search import log_key, stored_spans, text_of
from crewlet.agents.conversation.transcripts.segments import Label, Segment, Segments
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.span import Span
from crewlet.agents.conversation.transcripts.transcript import key_of
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.framework.erasure import Eraser, TableIndex
from crewlet.storage.event_store.scope import Part, Scope


class LogEraser(Eraser):
    """Deletes the erased logs, and rewrites each `reader` log without the erased copies.

    A very long turn is stored in pieces, as values of one key that all the seat's conversations
    share. The broker can only remove the oldest values of a key. So any other log with a piece
    older than an erased one is written again, unchanged, which moves its pieces to the end.
    """

    tables = (
        *(span.OPEN, span.OPEN_PARTS),
        *(interrupted.COPIES, interrupted.COPY_PARTS),
        *(segments.SEGMENTS, segments.SEGMENT_PARTS),
    )

    def __init__(self, transcripts: Transcripts) -> None:
        self._transcripts = transcripts
        self._store = transcripts.keeping.store
        # Rows move from the first tables to the last. In this order, the index misses none.
        self._with_copies: tuple[TableIndex[Any], ...] = (
            *(
                TableIndex("copies", table, partial(self._ids_in_rows, table), origins_of, log_key)
                for table in (span.OPEN, interrupted.COPIES)
            ),
            TableIndex("copies", segments.SEGMENTS, self._ids_in_segment, origins_of),
        )
        self._with_pieces = TableIndex("pieces", segments.SEGMENTS, _seat_with_pieces, _seats_of)
        self.indexes = (*self._with_copies, self._with_pieces)

    async def _ids_in_rows(self, table: StoreTable[Any], row: Row[Any]) -> set[str]:
        rows = row.value
        if not isinstance(rows, Span):  # a large value, which is stored in parts
            values = FencedValues(self._store, table.bucket)
            rows = await values.read(table.stored_key(row.key), span.span_decoder.decode)
        return copies.ids_in(text_of(rows)) if isinstance(rows, Span) else set()

    async def _ids_in_segment(self, row: Row[tuple[Label, bytes]]) -> set[str]:
        label, data = row.value
        turn = await Segments(self._store, row.key).rows_of(Segment(label, row.revision, data))
        return copies.ids_in(text_of(turn)) if turn else set()

    async def find_together(self, scopes: Sequence[Scope]) -> Sequence[Iterable[Part]]:
        readers = await self._readers(scopes)
        changed = {log for scope in scopes for log in scope.of("log", "reader")}
        sequences = {
            log: await Segments(self._store, key_of(*log)).last_part() for log in sorted(changed)
        }
        return [[*readers[scope], *await self._find(scope, sequences)] for scope in scopes]

    async def _readers(self, scopes: Sequence[Scope]) -> dict[Scope, list[Part]]:
        """Return the other logs that have a copy. Each is read once for all the erasures."""
        found: dict[Scope, list[Part]] = {scope: [] for scope in scopes}
        stored: dict[str, tuple[str, set[str]] | None] = {}
        for scope in scopes:
            keys = {key for index in self._with_copies for key in index.keys_in(scope)}
            origins = origins_of(scope)
            for key in sorted(keys - {key_of(*log) for log in scope.of("log", "reader")}):
                if key not in stored:
                    stored[key] = await self._copies_in(key)
                handle = key.partition(".")[0]
                if (log := stored[key]) is None:
                    found[scope].append(Part("unreadable", handle, key))
                elif not origins.isdisjoint(log[1]):
                    found[scope].append(Part("reader", handle, log[0]))
        return found

    async def _copies_in(self, key: str) -> tuple[str, set[str]] | None:
        """Return the log's name and the ids of its copies, or None if it is damaged."""
        name, ids = "", set[str]()
        try:
            async for rows in stored_spans(self._store, key):
                name = rows.conversation
                ids |= copies.ids_in(text_of(rows))
        except UnreadableRow:
            return None
        return name, ids

    async def _find(
        self, scope: Scope, last_sequences: Mapping[tuple[str, str], int]
    ) -> list[Part]:
        """Return the erased logs' turns, each changed log's last piece, and the logs to move."""
        changed = set(scope.of("log", "reader"))  # a `reader` log is edited, and not deleted
        parts = [
            Part("piece", log[0], str(last_sequences[log]))
            for log in changed
            if last_sequences[log]
        ]
        for handle, name in scope.of("log"):  # a log outlasts the other rows of its turns
            async for turn in (await self._transcripts.reader(handle, name)).turns():
                rows = (row for _, row in turn.decoded() if isinstance(row, Events))
                parts += [Part("turn", handle, row.turn_id) for row in rows]
        last_erased = _last_sequence_by_seat(scope.parts)
        unchanged = self._with_pieces.keys_in(scope) - {key_of(*log) for log in changed}
        for key in sorted(unchanged - {key for _, key in scope.of("unreadable")}):
            handle = key.partition(".")[0]
            for one in await Segments(self._store, key).all():
                if one.label.parts and one.label.parts[0] <= last_erased.get(handle, 0):
                    parts.append(Part("moved", handle, one.label.conversation))
        return parts

    async def erase_together(self, scopes: Sequence[Scope]) -> None:
        erased = {log for scope in scopes for log in scope.of("log")}
        readers = {log for scope in scopes for log in scope.of("reader")}
        moved = {log for scope in scopes for log in scope.of("moved")}
        edit = partial(_without_copies, {id for scope in scopes for id in origins_of(scope)})
        for handle, name in sorted(erased):
            await (await self._transcripts.reader(handle, name)).erase()
        for log in sorted((readers | moved) - erased):
            reader = await self._transcripts.reader(*log)
            await reader.rewrite(edit if log in readers else lambda rows: rows)
        parts = (part for scope in scopes for part in scope.parts)
        for handle, through in _last_sequence_by_seat(parts).items():
            await segments.erase_parts(self._store, handle, through)


def origins_of(scope: Scope) -> set[str]:
    """Return the ids that the copies of the conversation's lessons and episodes can have."""
    root = f"{scope.handle}/{scope.conversation}"
    return {copies.ANY_ORIGIN, *map(copies.origin_id, [root, *scope.turns])}


def _without_copies(ids: Collection[str], rows: Span) -> Span:
    """Return the rows without the copies that have these ids.

    The reference to an agent program's session is dropped too, because that session has the copies.
    """
    notes = (PROGRAM_SESSION, copies.PROGRAM_COPIES)
    new = (edited(bytes(one), partial(copies.without, ids), notes) for one in rows.rows)
    return replace(rows, rows=span.raw(new))


async def _seat_with_pieces(row: Row[tuple[Label, bytes]]) -> list[str]:
    return [row.key.partition(".")[0]] if row.value[0].parts else []


def _seats_of(scope: Scope) -> list[str]:
    return [handle for handle, _ in scope.of("piece")]


def _last_sequence_by_seat(parts: Iterable[Part]) -> dict[str, int]:
    """Return the sequence number of the last piece that must go, by seat."""
    return dict(sorted((one.handle, int(one.id)) for one in parts if one.kind == "piece"))
