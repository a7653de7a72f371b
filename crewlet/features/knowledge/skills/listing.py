"""Lists skills with their use, and reads their files, for people."""

from typing import get_args

from actors.admin import Refused
from crewlet.features.knowledge.skills import ageing
from crewlet.features.knowledge.skills.folder import SKILL_MD
from crewlet.features.knowledge.skills.rows import SkillRow, SkillText
from crewlet.features.knowledge.skills.shelf import Library, Skill, refusals
from crewlet.framework.feature import Host
from crewlet.framework.operation import agent_of


class SkillReader:
    """The reads of skills for commands and the dashboard. Its methods raise Refused."""

    def __init__(self, host: Host, library: Library) -> None:
        self._host = host
        self._library = library

    async def rows(self, seat: str) -> list[SkillRow]:
        """Return a row for each skill of `seat`, or for all skills if it is ''."""
        company = self._host.company()
        seats = [agent_of(company, seat)] if seat else company.agents()
        uses = {one.handle: await ageing.uses_of(self._host, one.handle) for one in seats}
        with refusals():
            skills = (await self._library.current(exact=True)).values()
        wanted = (one for one in skills if not seat or (one.file and one.file.is_for(seat)))
        return [self._row(one, [u[one.id] for u in uses.values() if one.id in u]) for one in wanted]

    def _row(self, skill: Skill, uses: list[ageing.Use]) -> SkillRow:
        """Return a skill's row. Its state is the least aged that it has for any of the seats."""
        file = skill.file
        now = self._host.clock.now()
        ages = (ageing.aged(skill, use, now).age for use in uses)
        youngest = min(ages, key=get_args(ageing.Age).index, default="active")
        return SkillRow(
            name=skill.name,
            description=file.description if file else "",
            state=youngest if file else "invalid",
            problem=skill.problem,
            seats=file.seats if file else (),
            tools=file.tools if file else (),
            loads=sum(use.loads for use in uses),
            last_loaded=max((use.at for use in uses if use.loads), default=None),
            files=(SKILL_MD, *sorted(skill.references)),
            page=skill.id,
            version=skill.version,
            edited=skill.edited,
        )

    async def text(self, name: str, file: str) -> SkillText:
        """Return one file of a skill. By default that is its SKILL.md."""
        skill = await self._library.require(name)
        if file in ("", SKILL_MD):
            return SkillText(name=name, file=SKILL_MD, text=skill.text)
        if file not in skill.references:
            known = ", ".join([SKILL_MD, *sorted(skill.references)[:20]])
            raise Refused("not_found", f"{name} has no file {file[:200]!r}; it has {known}")
        with refusals():
            page = await self._library.page(skill.references[file])
        return SkillText(name=name, file=file, text=page.body)
