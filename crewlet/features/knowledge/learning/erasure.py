"""Deletes the lessons and episodes that have come from an erased conversation, for any seat.

A turn logs the lessons and episodes that it is handed. Such a *copy* in another conversation's log
goes too, and so does the session of an agent program that may have one. The erasure's `Scope` lists
a log with a copy under the kind `reader`. The stored lesson or episode is the copy's *source*.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from crewlet.agents.conversation.handed import edited
from crewlet.agents.conversation.memory.handover import PROGRAM_SESSION
from crewlet.agents.conversation.transcripts.search import LogSearch, search_logs
from crewlet.agents.conversation.transcripts.service import Transcripts, logs_of
from crewlet.agents.conversation.transcripts.span import Span, raw
from crewlet.common.task_status import Kept
from crewlet.features.knowledge.learning.episodes import EPISODES, Episode, Episodes, recalled_note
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
        self._searches: WeakKeyDictionary[Scope, dict[tuple[str, int], LogSearch]]
        self._searches = WeakKeyDictionary()
        """Each erasure's searches of logs, by seat and by the number of erased sources."""

    @property
    def _logs(self) -> Transcripts:
        agents = self._host.agents()
        assert agents is not None
        return logs_of(agents)

    def _seats(self, scope: Scope) -> list[str]:
        """Return the seats that have worked for the conversation, and all that have a memory."""
        return sorted({*scope.seats, *self._host.company().remembering})

    async def _memory(self, handle: str) -> tuple[list[Lesson], list[Episode]]:
        store = self._host.store
        return await LESSONS.values(store, f"{handle}."), await EPISODES.values(store, f"{handle}.")

    async def find_together(self, scopes: Sequence[Scope]) -> Sequence[Iterable[Part]]:
        """Return the lessons that each conversation has taught, and the other logs with a copy."""
        found: dict[Scope, list[Part]] = {scope: [] for scope in scopes}
        for handle in sorted({handle for scope in scopes for handle in self._seats(scope)}):
            memory = await self._memory(handle)
            searches = {}
            for scope in (one for one in scopes if handle in self._seats(one)):
                taught, search = self._search(scope, handle, *memory)
                found[scope] += taught
                if search is not None:
                    searches[scope] = search
            if searches:
                await search_logs(self._logs.keeping.store, handle, list(searches.values()))
            for scope, search in searches.items():
                others = (
                    one for one in search.found if Part("log", handle, one) not in scope.parts
                )
                found[scope] += [Part("reader", handle, name) for name in others]
        return list(found.values())

    def _search(
        self, scope: Scope, handle: str, lessons: list[Lesson], episodes: list[Episode]
    ) -> tuple[set[Part], LogSearch | None]:
        """Return the seat's lessons from the conversation, and the search for copies if needed."""
        taught = {part for part in scope.parts if (part.kind, part.handle) == ("lesson", handle)}
        taught |= {
            lesson_part(row.id)
            for row in lessons
            if any(one.state == "active" and _is_own(scope, row, one) for one in row.versions)
        }
        is_retired = self._host.company().seat(handle) is None  # its memory may have been deleted
        if not (lessons or episodes or taught or is_retired):
            return taught, None
        # No row shows which lessons a program was told, so any of its sessions may have one.
        # The copy keeps the search from referring to its own key in `_searches`.
        edit = _editor(scope.copy(), handle, lessons, episodes, drops_session=bool(taught))
        # A search reads no row twice. So a new search begins whenever the number of erased sources
        # changes: a row that the last one has passed over may have a copy of a new source.
        source_count = len(taught) + sum(_is_from(scope, handle, one) for one in episodes)
        new = LogSearch(lambda rows: edit(rows) != rows)
        search = self._searches.setdefault(scope, {}).setdefault((handle, source_count), new)
        search.is_wanted = new.is_wanted  # it knows the lessons that were added since
        return taught, search

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        """List the drafts of skills that a person has accepted. They are pages, and pages stay."""
        return [
            Kept(f"the skill {lesson.key.removeprefix(DRAFT)}")
            for handle in self._seats(scope)
            for lesson in await LESSONS.values(self._host.store, f"{handle}.")
            for one in lesson.versions
            if one.draft and one.accepted_by and _is_own(scope, lesson, one)
        ]

    def stop_here(self, scope: Scope) -> bool:
        name = (scope.handle, scope.conversation)
        is_lesson_unused = self._lessons.withhold(name, partial(without, scope))
        return self._episodes.withhold(name, partial(_is_from, scope)) and is_lesson_unused

    async def erase_together(self, scopes: Sequence[Scope]) -> None:
        """Delete the sources, and then write each log with a copy once."""
        for scope in scopes:
            for handle in self._seats(scope):
                await self._erase_sources(scope, handle)
        erased = {log for scope in scopes for log in scope.of("log")}
        readers = sorted({log for scope in scopes for log in scope.of("reader")} - erased)
        for handle in {handle for handle, _ in readers}:
            memory = await self._memory(handle)
            edits = [_editor(scope, handle, *memory, drops_session=True) for scope in scopes]
            for name in (name for seat, name in readers if seat == handle):
                await (await self._logs.reader(handle, name)).rewrite(partial(_apply_all, edits))

    async def _erase_sources(self, scope: Scope, handle: str) -> None:
        store = self._host.store
        for episode in await EPISODES.rows(store, f"{handle}."):
            if _is_from(scope, handle, episode.value):
                await EPISODES.discard(store, episode.key, episode.revision)
        for row in await LESSONS.rows(store, f"{handle}."):
            lesson = without(scope, row.value)
            if not (lesson.versions or lesson.proposal):
                await LESSONS.delete(store, row.key)
            elif lesson != row.value:
                await LESSONS.write(store, row.key, lesson, row.revision)

    async def erase_here(self, scope: Scope) -> None:
        self._lessons.release((scope.handle, scope.conversation))
        self._episodes.release((scope.handle, scope.conversation))


def _apply_all(edits: Sequence[Callable[[Span], Span]], span: Span) -> Span:
    for edit in edits:
        span = edit(span)
    return span


def _editor(
    scope: Scope,
    handle: str,
    lessons: list[Lesson],
    episodes: list[Episode],
    *,
    drops_session: bool,
) -> Callable[[Span], Span]:
    """Return the function that takes the conversation's copies out of rows of the seat's logs.

    With `drops_session`, the rows also stop naming an agent program's session.
    """
    from crewlet.features.knowledge.learning import copies  # most nodes never erase

    survivors = copies.Survivors(
        [one for one in (without(scope, row) for row in lessons) if one.versions],
        [one for one in episodes if not _is_from(scope, handle, one)],
        partial(scope.is_own, handle),
    )
    # Notes are a log's stored values. These ones are made empty.
    notes = [recalled_note(scope.conversation), *([PROGRAM_SESSION] if drops_session else [])]
    may_change = re.compile(b"|".join([copies.SIGNS, *map(str.encode, notes)]))

    def edit(span: Span) -> Span:
        rows = map(bytes, span.rows)
        new = (
            edited(one, survivors.only, notes) if may_change.search(one) else one for one in rows
        )
        return replace(span, rows=raw(new))

    return edit


def without(scope: Scope, lesson: Lesson) -> Lesson:
    """Return the lesson without the versions that the erased conversation has made.

    One kind of version is a *removal*, which ends the lesson and quotes its text. It is kept
    without the erased text, because an earlier version would otherwise be active again.
    """
    own = (one for one in lesson.versions if _is_own(scope, lesson, one))
    texts = {one.text for one in own if _has_own_text(one)}

    def goes(one: Version) -> bool:
        """Whether the version is the conversation's, or a removal that quotes its text."""
        return _is_own(scope, lesson, one) or (not _has_own_text(one) and one.text in texts)

    versions = []
    for one in lesson.versions:
        if not goes(one):
            versions.append(one)
        elif one.state == "removed" and not one.draft and versions:
            # The removal now quotes the last version that stays.
            versions.append(replace(one, text=versions[-1].text, quote=""))
    proposal = lesson.proposal
    if proposal is not None and goes(proposal):
        proposal = None
    return replace(lesson, versions=tuple(versions), proposal=proposal)


def _has_own_text(one: Version) -> bool:
    """Whether the version brings a text of its own, unlike a removal or a proposal of one."""
    return one.draft or not (one.removes or one.state == "removed")


def _is_own(scope: Scope, lesson: Lesson, one: Version) -> bool:
    """Whether the conversation wrote the version, or this skill's draft was made from it."""
    made_from_it = (name in scope.turns or scope.is_root(name) for name in one.made_from)
    return _is_from(scope, lesson.handle, one) or any(made_from_it)


def _is_from(scope: Scope, handle: str, one: Version | Episode) -> bool:
    """Whether `one` comes from the conversation, or from a colleague's turn on its question."""
    is_own = scope.is_own(handle, one.conversation) or scope.is_root(one.root)
    return is_own or one.turn_id in scope.turns
