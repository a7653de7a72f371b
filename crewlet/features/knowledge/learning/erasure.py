"""Deletes the lessons and episodes that have come from an erased conversation, for any seat."""

from __future__ import annotations

from msgspec.structs import replace

from crewlet.features.knowledge.learning.episodes import EPISODES, Episode
from crewlet.features.knowledge.learning.lesson import Lesson, Version
from crewlet.features.knowledge.learning.lessons import LESSONS
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Scope


class MemoryEraser(Eraser):
    tables = (LESSONS, EPISODES)

    def __init__(self, host: Host) -> None:
        self._host = host

    async def erase(self, scope: Scope) -> None:
        store = self._host.store
        for handle in sorted({*scope.seats, *self._host.company().remembering}):
            for episode in await EPISODES.rows(store, f"{handle}."):
                if _is_from(scope, handle, episode.value):
                    await EPISODES.discard(store, episode.key, episode.revision)
            for row in await LESSONS.rows(store, f"{handle}."):
                lesson = without(scope, row.value)
                if not (lesson.versions or lesson.proposal):
                    await LESSONS.delete(store, row.key)
                elif lesson != row.value:
                    await LESSONS.write(store, row.key, lesson, row.revision)


def without(scope: Scope, lesson: Lesson) -> Lesson:
    """Return the lesson without the versions and the proposal that came from the conversation.

    A version that removed the lesson stays, with the previous version's text. Otherwise the lesson
    would be in force again.
    """
    versions = []
    for one in lesson.versions:
        if not _is_from(scope, lesson.handle, one):
            versions.append(one)
        elif one.state == "removed" and versions:
            versions.append(replace(one, text=versions[-1].text, quote=""))
    proposal = lesson.proposal
    if proposal is not None and _is_from(scope, lesson.handle, proposal):
        proposal = None
    return replace(lesson, versions=tuple(versions), proposal=proposal)


def _is_from(scope: Scope, handle: str, one: Version | Episode) -> bool:
    is_own = scope.is_own(handle, one.conversation) or scope.is_root(one.root)
    return is_own or one.turn_id in scope.turns
