"""Deletes the lessons and episodes that have come from an erased conversation, for any seat.

The copies that turns have logged are found by their tags (`crewlet.agents.conversation.copies`).
"""

from collections.abc import Iterable, Sequence
from functools import partial

from msgspec.structs import replace

from crewlet.common.task_status import Kept
from crewlet.features.knowledge.learning.episodes import EPISODES, Episode, Episodes
from crewlet.features.knowledge.learning.lesson import DRAFT, Lesson, Version
from crewlet.features.knowledge.learning.lessons import LESSONS, Lessons
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Part, Scope, lesson_part


class MemoryEraser(Eraser):
    tables = (LESSONS, EPISODES)

    def __init__(self, host: Host, lessons: Lessons, episodes: Episodes) -> None:
        self._host = host
        self._lessons = lessons
        self._episodes = episodes

    def _seats(self, scope: Scope) -> list[str]:
        """Return the seats that have worked for the conversation, and all that have a memory."""
        return sorted({*scope.seats, *self._host.company().remembering})

    async def find_together(self, scopes: Sequence[Scope]) -> Sequence[Iterable[Part]]:
        """Return the lessons that each conversation has taught."""
        lessons = await self._lessons_of(scopes)
        return [
            [
                lesson_part(row.id)
                for row in lessons
                if any(
                    one.state == "active" and _is_derived_from(scope, row, one)
                    for one in row.versions
                )
            ]
            for scope in scopes
        ]

    def _seats_of(self, scopes: Sequence[Scope]) -> list[str]:
        return sorted({handle for scope in scopes for handle in self._seats(scope)})

    async def _lessons_of(self, scopes: Sequence[Scope]) -> list[Lesson]:
        store, seats = self._host.store, self._seats_of(scopes)
        return [row for handle in seats for row in await LESSONS.values(store, f"{handle}.")]

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        """List the drafts of skills that a person has accepted. They are pages, and pages stay."""
        return [
            Kept(f"the skill {lesson.key.removeprefix(DRAFT)}")
            for lesson in await self._lessons_of([scope])
            for one in lesson.versions
            if one.draft and one.accepted_by and _is_derived_from(scope, lesson, one)
        ]

    def stop_here(self, scope: Scope) -> bool:
        # Hide the conversation's lessons and episodes from new reads. Each `withhold` returns True
        # if no running turn has got one of them.
        erasure_key = (scope.handle, scope.conversation)
        is_lesson_unused = self._lessons.withhold(erasure_key, partial(without, scope))
        return self._episodes.withhold(erasure_key, partial(_is_from, scope)) and is_lesson_unused

    async def erase_together(self, scopes: Sequence[Scope]) -> None:
        for handle in self._seats_of(scopes):
            await self._erase_for_seat(handle, scopes)

    async def _erase_for_seat(self, handle: str, scopes: Sequence[Scope]) -> None:
        store = self._host.store
        for episode in await EPISODES.rows(store, f"{handle}."):
            if any(_is_from(scope, handle, episode.value) for scope in scopes):
                await EPISODES.discard(store, episode.key, episode.revision)
        for row in await LESSONS.rows(store, f"{handle}."):
            lesson = row.value
            for scope in scopes:
                lesson = without(scope, lesson)
            if not (lesson.versions or lesson.proposal):
                await LESSONS.delete(store, row.key)
            elif lesson != row.value:
                await LESSONS.write(store, row.key, lesson, row.revision)

    async def erase_here(self, scope: Scope) -> None:
        self._lessons.release((scope.handle, scope.conversation))
        self._episodes.release((scope.handle, scope.conversation))


def without(scope: Scope, lesson: Lesson) -> Lesson:
    """Return the lesson without the versions that the erased conversation has made.

    A version that removes the lesson quotes its text. Such a version is kept
    without the erased text, because an earlier version would otherwise be active again.
    """
    derived = [one for one in lesson.versions if _is_derived_from(scope, lesson, one)]
    if not derived and lesson.proposal is None:  # the usual case, which each turn meets many times
        return lesson
    texts = {one.text for one in derived if _has_own_text(one)}

    def is_erased(one: Version) -> bool:
        """Whether the version is the conversation's, or a removal that quotes its text."""
        return _is_derived_from(scope, lesson, one) or (
            not _has_own_text(one) and one.text in texts
        )

    versions = []
    for one in lesson.versions:
        if not is_erased(one):
            versions.append(one)
        elif one.state == "removed" and not one.draft and versions:
            # The removal now quotes the last version that stays.
            versions.append(replace(one, text=versions[-1].text, quote=""))
    proposal = lesson.proposal
    if proposal is not None and is_erased(proposal):
        proposal = None
    return replace(lesson, versions=tuple(versions), proposal=proposal)


def _has_own_text(one: Version) -> bool:
    """Whether the version brings a text of its own, unlike a removal or a proposal of one."""
    return one.draft or not (one.removes or one.state == "removed")


def _is_derived_from(scope: Scope, lesson: Lesson, one: Version) -> bool:
    """Whether the conversation wrote the version, or is a source of the skill that it drafts."""
    made_from_it = (name in scope.turns or scope.is_root(name) for name in one.made_from)
    return _is_from(scope, lesson.handle, one) or any(made_from_it)


def _is_from(scope: Scope, handle: str, one: Version | Episode) -> bool:
    """Whether `one` comes from the conversation, or from a colleague's turn on its question."""
    is_own = scope.is_own(handle, one.conversation) or scope.is_root(one.root)
    return is_own or one.turn_id in scope.turns
