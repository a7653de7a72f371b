"""Makes the erasure of a conversation hold the unmerged work that has come from it."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.features.landing.checks.marks.recorder import Recorder
from crewlet.features.landing.checks.marks.store import Mark
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Scope

ADMIN: Final = "an admin"
"""No person's name, so that no `automerge` ends the mark: it may stand for another's objection."""


class MarkErasure(Eraser):
    """Stores the erasure as words in its conversation.

    A message gets its own mark only when the seat takes it. So "do not merge" to a paused lead
    would be deleted with the inbox, and the work would merge.
    """

    def __init__(self, host: Host, recorder: Recorder) -> None:
        self._host = host
        self._recorder = recorder

    async def erase(self, scope: Scope) -> None:
        has_merges = any(spec.merges for spec in self._host.company().workspaces.values())
        if has_merges and scope.handle:  # a purged item holds its descendants by being gone
            mark = Mark(effect="words", by=ADMIN, at=scope.at, operation="task.erase")
            with suppress(UnreadableRow):  # such a row holds the work by itself
                await self._recorder.mark(scope.handle, scope.conversation, mark)
