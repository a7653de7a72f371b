"""Deletes a conversation's log, and those of the colleagues' turns on its questions."""

from __future__ import annotations

from collections.abc import Iterable

from crewlet.agents.conversation.transcripts import interrupted, segments, span
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.transcript import key_of
from crewlet.common.task_status import Kept
from crewlet.framework.erasure import Eraser
from crewlet.storage.event_store.scope import Scope


class LogEraser(Eraser):
    tables = (
        *(span.OPEN, span.OPEN_PARTS),
        *(interrupted.COPIES, interrupted.COPY_PARTS),
        *(segments.SEGMENTS, segments.SEGMENT_PARTS),
    )

    def __init__(self, transcripts: Transcripts) -> None:
        self._transcripts = transcripts
        self._store = transcripts.keeping.store

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        kept = []
        for handle, name in scope.of("log"):
            if until := await segments.Segments(self._store, key_of(handle, name)).parts_stay():
                what = f"compressed pieces of a very long turn of {handle}, which no read gives"
                kept.append(Kept(f"{what}; they expire on {until:%Y-%m-%d}"))
        return kept

    async def erase(self, scope: Scope) -> None:
        for handle, name in scope.of("log"):
            await (await self._transcripts.reader(handle, name)).erase()
