"""Deletes the lessons and episodes that have come from an erased conversation, for any seat."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from crewlet.common.task_status import Kept
from crewlet.features.knowledge.learning.episodes import EPISODES, Episode
from crewlet.features.knowledge.learning.lesson import DRAFT, Lesson, Version
from crewlet.features.knowledge.learning.lessons import LESSONS
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Scope

# It names no lesson, because a lesson's key may be made of the erased text.
_COPIES: Final = "copies of its lessons, in each other conversation of {} that has read them"


class MemoryEraser(Eraser):
    tables = (LESSONS, EPISODES)

    def __init__(self, host: Host) -> None:
        self._host = host

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        """List the skills that came from the conversation, and the copies of its lessons.

        A draft of a skill becomes a page when a person accepts it, and pages stay. A turn
        logs the lessons that it reads, and an erasure does not change another conversation's log.
        """
        own = [
            (lesson, one)
            for handle in self._seats(scope)
            for lesson in await LESSONS.values(self._host.store, f"{handle}.")
            for one in lesson.versions
            if _is_own(scope, lesson, one)
        ]
        drafts = [lesson.key for lesson, one in own if one.draft and one.accepted_by]
        taught = {lesson.handle for lesson, one in own if one.state == "active" and not one.draft}
        return [
            *(Kept(f"the skill {key.removeprefix(DRAFT)}") for key in drafts),
            *(Kept(_COPIES.format(handle)) for handle in sorted(taught)),
        ]

    def _seats(self, scope: Scope) -> list[str]:
        return sorted({*scope.seats, *self._host.company().remembering})

    async def erase(self, scope: Scope) -> None:
        store = self._host.store
        for handle in self._seats(scope):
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
    """Return the lesson without the versions that the erased conversation has made.

    One kind of version is a *removal*, which ends the lesson and quotes its text. It is kept
    without that text, because an earlier version would otherwise be active again.
    """
    texts = {one.text for one in lesson.versions if _is_own(scope, lesson, one) and _writes(one)}

    def goes(one: Version) -> bool:
        """Whether the version is the conversation's, or a removal that quotes its text."""
        return _is_own(scope, lesson, one) or (not _writes(one) and one.text in texts)

    versions = []
    for one in lesson.versions:
        if not goes(one):
            versions.append(one)
        elif one.state == "removed" and not one.draft and versions:
            versions.append(replace(one, text=versions[-1].text, quote=""))
    proposal = lesson.proposal
    if proposal is not None and goes(proposal):
        proposal = None
    return replace(lesson, versions=tuple(versions), proposal=proposal)


def _writes(one: Version) -> bool:
    """Whether the version brings a text of its own, unlike a removal or a proposal of one."""
    return one.draft or not (one.removes or one.state == "removed")


def _is_own(scope: Scope, lesson: Lesson, one: Version) -> bool:
    """Whether the conversation wrote the version, or is a source of this draft of a skill."""
    is_source = (name in scope.turns or scope.is_root(name) for name in one.made_from)
    return _is_from(scope, lesson.handle, one) or any(is_source)


def _is_from(scope: Scope, handle: str, one: Version | Episode) -> bool:
    """Whether a turn of the conversation wrote it, or a colleague's turn on its question."""
    is_own = scope.is_own(handle, one.conversation) or scope.is_root(one.root)
    return is_own or one.turn_id in scope.turns
