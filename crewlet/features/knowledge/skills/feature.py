"""What skills add to a node. The pages and their format are imported only with a `skill_space`."""

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from actors.admin import Refused
from actors.tasks import Tasks
from crewlet.company import Company
from crewlet.features.knowledge.learning.lesson import Lesson, Version
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.features.knowledge.learning.opening import Opening, Part
from crewlet.features.knowledge.pages.hooks import PageHooks
from crewlet.features.knowledge.skills.tool_rules import Rule, ToolRules
from crewlet.features.knowledge.skills.verbs import VERBS
from crewlet.framework.feature import Host, Parts
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.features.knowledge.pages.results import PagePreview
    from crewlet.features.knowledge.skills.service import Service
    from crewlet.framework.domains.parts import LogAccess

SKILL_LOAD: Final = Tool(
    name="skill_load",
    description="Read one of your skills, or with `file` another of its files.",
    parameters={
        "type": "object",
        "properties": {
            "name": {"type": "string", "description": "The skill"},
            "file": {"type": "string", "description": "A path that it names"},
        },
        "required": ["name"],
    },
)


async def setup(host: Host) -> Parts:
    skills = Skills(host)
    lessons = host.use(Lessons)
    host.use(Opening).parts.append(skills.catalogue)
    host.use(PageHooks).guards.append(skills)
    lessons.activated.append(skills.on_lesson)
    host.closers.push_async_callback(skills.drafting.stop)
    return Parts(
        verbs=VERBS.bound(skills.service),
        tools=(skills,),
        call_checks=(skills.rules,),
        provides=(skills,),
    )


class Skills:
    """A `ToolSource` and a `Guard` of pages. A revision can turn skills on or off."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.rules = ToolRules(host, self._rules_for)
        self.drafting = Tasks()

    @cached_property
    def _service(self) -> Service:
        from crewlet.features.knowledge.skills.service import Service

        return Service(self._host, self.rules)

    @property
    def _is_on(self) -> bool:
        return self.applies(self._host.company())

    def service(self) -> Service:
        """Return the object that does the work. Raises Refused if the company has no skills."""
        if not self._is_on:
            fix = "write `skill_space: skills` in the company file and run `crewlet apply`"
            raise Refused("domain_off", f"this company has no skills; {fix}")
        return self._service

    def applies(self, company: Company) -> bool:
        return bool(company.skill_space)

    async def check(self, access: LogAccess, page: PagePreview) -> None:
        await self._service.editor.check(access, page)

    async def catalogue(self, turn: Turn) -> Part:
        return await self._service.in_turn.catalogue(turn) if self._is_on else Part()

    async def _rules_for(self, turn: Turn, tool: str) -> list[Rule]:
        return await self._service.in_turn.rules_for(turn, tool) if self._is_on else []

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return (SKILL_LOAD,) if self._is_on else ()

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        if not self._is_on:
            return ToolResult(f"The tool {name} is no longer available.", failed=True)
        return await self._service.in_turn.load(turn, arguments)

    async def accept_draft(self, row: Lesson, proposal: Version, by: str) -> None:
        await self.service().drafts.accept(row, proposal, by)

    def on_lesson(self, row: Lesson) -> None:
        """When a lesson for a tool becomes active, try in the background to draft a skill."""
        settings = self._host.company().learning.get(row.handle)
        if self._is_on and settings and settings.reflect and row.active and row.active.tool:
            self.drafting.start(self._service.drafts.from_lessons(row.handle, row.active.tool))
