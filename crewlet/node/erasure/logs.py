"""Deletes a conversation's log, and those of the colleagues' turns on its questions."""

from collections.abc import Iterable, Mapping, Sequence

from crewlet.agents.conversation.rows import Events
from crewlet.agents.conversation.transcripts import interrupted, segments, span
from crewlet.agents.conversation.transcripts.search import logs_with_parts
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.transcript import key_of
from crewlet.framework.erasure import Eraser
from crewlet.storage.event_store.scope import Part, Scope


class LogEraser(Eraser):
    """Deletes the erased logs, and the old pieces of the logs that other erasers have edited.

    A very long turn is stored in *pieces* (`segments` calls them parts), as values of one key that
    all the seat's conversations share. A piece's *place* is its position among those values. The
    broker can only remove the oldest values of a key. So any other log with a piece older than an
    erased one is *moved*: it is written again, unchanged, which gives its pieces later places.

    This eraser must run last, because an eraser that edits a log still reads the old pieces.
    """

    tables = (
        *(span.OPEN, span.OPEN_PARTS),
        *(interrupted.COPIES, interrupted.COPY_PARTS),
        *(segments.SEGMENTS, segments.SEGMENT_PARTS),
    )

    def __init__(self, transcripts: Transcripts) -> None:
        self._transcripts = transcripts
        self._store = transcripts.keeping.store

    async def find_together(self, scopes: Sequence[Scope]) -> Sequence[Iterable[Part]]:
        changed = {log for scope in scopes for log in scope.of("log", "reader")}
        places = {
            log: await segments.Segments(self._store, key_of(*log)).last_part()
            for log in sorted(changed)
        }
        return [await self._find(scope, places) for scope in scopes]

    async def _find(self, scope: Scope, last_places: Mapping[tuple[str, str], int]) -> list[Part]:
        """Return the erased logs' turns, each changed log's last piece, and the logs to move."""
        changed = set(scope.of("log", "reader"))  # a `reader` log is edited, and not deleted
        parts = [
            Part("piece", log[0], str(last_places[log])) for log in changed if last_places[log]
        ]
        for handle, name in scope.of("log"):  # a log outlasts the other rows of its turns
            async for turn in (await self._transcripts.reader(handle, name)).turns():
                rows = (row for _, row in turn.decoded() if isinstance(row, Events))
                parts += [Part("turn", handle, row.turn_id) for row in rows]
        for handle, through in _last_place_by_seat([*scope.parts, *parts]).items():
            names = await logs_with_parts(self._store, handle, through)
            parts += [Part("moved", handle, one) for one in names if (handle, one) not in changed]
        return parts

    async def erase_together(self, scopes: Sequence[Scope]) -> None:
        erased = {log for scope in scopes for log in scope.of("log")}
        for handle, name in sorted(erased):
            await (await self._transcripts.reader(handle, name)).erase()
        for handle, name in sorted({log for one in scopes for log in one.of("moved")} - erased):
            await (await self._transcripts.reader(handle, name)).rewrite(lambda rows: rows)
        parts = (part for scope in scopes for part in scope.parts)
        for handle, through in _last_place_by_seat(parts).items():
            await segments.erase_parts(self._store, handle, through)


def _last_place_by_seat(parts: Iterable[Part]) -> dict[str, int]:
    """Return the place of the last piece that must go, by seat."""
    return dict(sorted((one.handle, int(one.id)) for one in parts if one.kind == "piece"))
