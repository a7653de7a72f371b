"""Reads the company's skills, and caches them until their pages change.

Each top-level page in the space `skill_space` is one skill.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from weakref import WeakKeyDictionary

from msgspec import Struct

from actors.admin import Refused
from crewlet.company.problems import nearest
from crewlet.errors import StoreUnavailable
from crewlet.features.knowledge.pages import questions
from crewlet.features.knowledge.pages.arguments import MAX_ROWS, GetPage, ListPages, OfSpace
from crewlet.features.knowledge.pages.domain import PAGES
from crewlet.features.knowledge.pages.names import MAX_DEPTH
from crewlet.features.knowledge.pages.results import PageDetail, PageSummary
from crewlet.features.knowledge.skills import skill_file
from crewlet.features.knowledge.skills.folder import file_of
from crewlet.features.knowledge.skills.skill_file import BadSkill, SkillFile
from crewlet.framework.domains.verbs import refused
from crewlet.framework.feature import Host
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Question, Rejected
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.storage.statelog.search.one_off import Texts
from crewlet.turns.contract.turn import Turn


class Skill(Struct, frozen=True, kw_only=True):
    """One skill. If its page is invalid, `problem` says why, `file` is None, and no seat gets it.

    `references` maps the file name of each page below it to that page's id.
    """

    id: str
    space: str
    name: str
    version: int
    edited: datetime
    text: str
    file: SkillFile | None
    problem: str
    references: Mapping[str, str]

    @property
    def address(self) -> str:
        return f"{self.space}/{self.name}"


def checked(title: str, text: str) -> SkillFile:
    """Parse a page as a skill whose name must be the page's title. Raises BadSkill."""
    file = skill_file.parse(text)
    if file.name != title:
        raise BadSkill(f"its title must be its `name`, which is {file.name}")
    return file


@contextmanager
def refusals() -> Iterator[None]:
    """Turn the errors of the pages' log into the refusal that a verb raises."""
    try:
        yield
    except (LogRefusal, Rejected, BadParams) as error:
        raise refused(error) from None


class Library:
    """The cache of the skills.

    `_state` has the space's key at the last read, and a text that changes whenever one of its pages
    does. `_cache_by_attempt` caches a seat's skills by `Turn.desk`, which is new for each attempt.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self._state = ("", "")
        self._pages: dict[str, tuple[PageDetail, SkillFile | None, str]] = {}
        self._index: Texts | None = None
        self._reading = asyncio.Lock()
        self._cache_by_attempt: WeakKeyDictionary[object, dict[str, Skill]] = WeakKeyDictionary()
        self._cached_skills: dict[str, Skill] = {}

    async def current(self, *, exact: bool = False) -> dict[str, Skill]:
        """Return all skills by name, valid or not. Raises ReadRefused and Rejected.

        Without `exact`, a write that another node has just made may be missing.
        """
        space = self._host.company().skill_space
        async with self._reading:
            state = space, await self._read(questions.STATE, OfSpace(space=space), exact=exact)
            if state != self._state:
                self._cached_skills = await self._read_skills(space)
                self._state = state
                self._index = None
            return self._cached_skills

    async def of_turn(self, turn: Turn) -> dict[str, Skill]:
        """Return the valid skills for the turn's seat, read once in each attempt.

        If the pages cannot be read, the skills that this node read last are used. If it has read
        none, this raises StoreUnavailable, because a turn must not go on without its rules.
        """
        if (found := self._cache_by_attempt.get(turn.desk) if turn.desk else None) is not None:
            return found
        try:
            skills = await self.current()
        except (LogRefusal, Rejected) as error:
            if self._state[0] != self._host.company().skill_space:
                raise StoreUnavailable(f"the skills cannot be read: {error}") from None
            skills = self._cached_skills
        handle = turn.seat.handle
        found = {name: one for name, one in skills.items() if one.file and one.file.is_for(handle)}
        if turn.desk:
            self._cache_by_attempt[turn.desk] = found
        return found

    def matching(self, query: str) -> list[str]:
        """The names of the known skills whose name or description matches, the best first."""
        skills = list(self._cached_skills.values())
        if self._index is None:
            self._index = Texts(f"{s.name} {s.file.description if s.file else ''}" for s in skills)
        return [skills[number].name for number in self._index.ranked(query)]

    async def require(self, name: str) -> Skill:
        """Return the skill with this name, or raise Refused with a hint."""
        with refusals():
            skills = await self.current(exact=True)
        if name not in skills:
            hint = nearest(name, list(skills)) or "; `crewlet skill ls` lists them"
            raise Refused("not_found", f"there is no skill {name!r}{hint}")
        return skills[name]

    async def page(self, id: str) -> PageDetail:
        """Read a page by its id. Raises ReadRefused and Rejected."""
        return await self._read(questions.GET, GetPage(page=id))

    async def _read_skills(self, space: str) -> dict[str, Skill]:
        """Read all skills of the space, by name. Any page below a skill is one of its files."""
        listed = await self._list_pages(space)
        pages = {one.id: await self._parsed(one) for one in listed.values() if not one.parent}
        files_by_skill: dict[str, dict[str, str]] = {id: {} for id in pages}
        # Unreviewed pages are not listed as references, because a seat may have chosen their
        # titles.
        unreviewed = await self._list_pages(space, unreviewed=True)
        for one in listed.values():
            top = one  # climb to the top-level page above it, which is its skill
            for _ in range(MAX_DEPTH):
                top = listed.get(top.parent or "", top)
            if top is not one and top.id in files_by_skill and one.id not in unreviewed:
                files_by_skill[top.id][file_of(one.title, one.id, files_by_skill[top.id])] = one.id
        self._pages = pages
        return {
            page.title: Skill(
                id=page.id,
                space=space,
                name=page.title,
                version=page.version,
                edited=page.edited,
                text=page.body,
                file=file,
                problem=problem,
                references=files_by_skill[page.id],
            )
            for page, file, problem in pages.values()
        }

    async def _list_pages(self, space: str, *, unreviewed: bool = False) -> dict[str, PageSummary]:
        pages: dict[str, PageSummary] = {}
        after: str | None = ""
        while after is not None:
            args = ListPages(space=space, unreviewed=unreviewed, after=after, limit=MAX_ROWS)
            found = await self._read(questions.LIST, args)
            pages = pages | {one.id: one for one in found.pages}
            after = found.next
        return pages

    async def _parsed(self, listed: PageSummary) -> tuple[PageDetail, SkillFile | None, str]:
        """Return the page, its parsed file and its problem, from the cache if it is unchanged."""
        if (old := self._pages.get(listed.id)) and old[0].version == listed.version:
            return old
        page = await self.page(listed.id)
        if page.unreviewed:
            fix = f"read it, then run `crewlet page set {page.id} --reviewed`"
            return page, None, f"a seat has changed it; {fix}"
        try:
            return page, checked(page.title, page.body), ""
        except BadSkill as error:
            return page, None, str(error)

    async def _read[A: Struct, R](
        self, question: Question[A, R], args: A, *, exact: bool = False
    ) -> R:
        """Read from the pages' log. Without `exact`, only this node's own writes are sure to show.

        An exact read appends a record to the log, which costs too much for the start of each turn.
        """
        service = self._host.state_logs
        if exact:
            answer = await service.read(question, args, surface="operator")
            service.floors.raise_to(answer.position)
        else:
            own_writes = Freshness(min_position=service.floors.of(PAGES.stream))
            answer = await service.read(question, args, surface="rest", freshness=own_writes)
        return answer.value
