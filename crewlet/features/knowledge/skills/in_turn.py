"""A turn's skills: the catalogue at its start, and what `skill_load` returns."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from crewlet.agents.conversation.memory.log_state import shortened
from crewlet.company.problems import nearest
from crewlet.events.bodies import SkillUsed
from crewlet.features.knowledge.learning.events import publish
from crewlet.features.knowledge.learning.in_turn import lines_of
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.features.knowledge.learning.opening import Part, query_for
from crewlet.features.knowledge.pages.hooks import PageHooks
from crewlet.features.knowledge.skills import ageing
from crewlet.features.knowledge.skills.folder import SKILL_MD
from crewlet.features.knowledge.skills.shelf import Library, Skill
from crewlet.features.knowledge.skills.skill_file import SkillFile
from crewlet.features.knowledge.skills.tool_rules import Rule, ToolRules, matches
from crewlet.framework.feature import Host
from crewlet.inbound.quotes import own_and_quoted
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.turns.contract.tool import ToolResult
from crewlet.turns.contract.turn import Turn

MAX_LISTED: Final = 30
CATALOGUE_CHARS: Final = 10_000
DESCRIPTION_CHARS: Final = 200
"""The most characters of a description once the earlier ones have used up CATALOGUE_CHARS."""

FILES_CHARS: Final = 4000
WHOLE_CHARS: Final = 20_000
"""A skill's other file is returned whole up to this size, and is read in pieces above it."""

_FILE: Final = re.compile(
    r"\b(?:scripts|assets|references?|templates|examples)/[\w./-]{1,200}\.\w{1,8}\b"
    r"|(?<![\w./:-])[\w./-]{1,200}\.(?:py|sh|ps1)\b"
    r"|(?<=\]\()[\w./-]{1,200}\.\w{1,8}(?=\))"
)
"""How a skill names its own files: in the standard's folders, as a script, or in a link."""

HEADING: Final = "Your skills. If one fits your task, read it with `skill_load` before you act:"


def _asks_for(turn: Turn, name: str) -> bool:
    """Whether a sender of the turn has typed `/NAME` for this skill.

    Quotations do not count, nor does a bot's post, which may repeat any text.
    """
    command = re.compile(rf"(?<![\w/.])/{re.escape(name)}(?![\w/-])")
    typed = (event.body for event in turn.events if event.metadata.get("bot") is not True)
    return any(command.search(own_and_quoted(text)[0]) for text in typed)


def _catalogue(files: Sequence[SkillFile]) -> Iterator[str]:
    """Yield a line for each of the first MAX_LISTED skills, and one that counts the rest."""
    room = CATALOGUE_CHARS
    for one in files[:MAX_LISTED]:
        yield f"- {one.name}: {shortened(one.description, max(room, DESCRIPTION_CHARS))}"
        room -= len(one.description)
    if rest := len(files[MAX_LISTED:]):
        yield f"({rest} more are left out, which match this task less.)"


class TurnSkills:
    """Gives a turn its seat's skills. Its methods raise StoreUnavailable."""

    def __init__(self, host: Host, library: Library, rules: ToolRules) -> None:
        self._host = host
        self._library = library
        self._rules = rules

    async def catalogue(self, turn: Turn) -> Part:
        """Return the prompt's list of skills, those that match the turn's task first.

        Stale skills come last. Archived ones are left out, as are those that must be asked for and
        were not.
        """
        if not (skills := await self._library.of_turn(turn)):
            return Part()
        uses = await ageing.update(self._host, turn, skills)
        ages = {name: uses[one.id].age for name, one in skills.items() if one.id in uses}
        order = dict.fromkeys([*self._library.matching(query_for(turn.events)), *skills])
        files = (skills[name].file for name in order if name in skills)
        current = [one for one in files if one and ages.get(one.name) != "archived"]
        current = [one for one in current if not one.is_on_request or _asks_for(turn, one.name)]
        current.sort(key=lambda one: ages.get(one.name) == "stale")
        text = "\n".join([HEADING, *_catalogue(current)]) if current else ""
        return Part(text=text, skills=tuple(one.name for one in current[:MAX_LISTED]))

    async def rules_for(self, turn: Turn, tool: str) -> list[Rule]:
        """Return the skills that must be read before a call of this tool."""
        return [
            Rule(text=await self._text_of(turn, one), skill=one.name, page=(one.id, one.address))
            for one in (await self._library.of_turn(turn)).values()
            if one.file and matches(tool, one.file.tools)
        ]

    async def _text_of(self, turn: Turn, skill: Skill) -> str:
        """The skill's instructions, and the seat's lessons for it."""
        rows = await self._host.use(Lessons).of_turn(turn)
        lessons = list(
            lines_of([row for row in rows if row.active and row.active.skill == skill.name])
        )
        file = skill.file
        parts = [
            f"# The skill {skill.name}",
            (file.body.strip() or file.description) if file else "",
        ]
        if skill.references:
            files = shortened(", ".join(sorted(skill.references)), FILES_CHARS)
            parts.append(f"Its other files, which `skill_load` reads with `file`: {files}")
        named = {
            one.removeprefix("./").lstrip("/") for one in _FILE.findall(file.body if file else "")
        }
        if missing := sorted(named - {SKILL_MD, *skill.references}):
            parts.append(
                f"Not stored with this skill: {shortened(', '.join(missing), FILES_CHARS)}. If a "
                "step needs one that your workspace lacks, do it another way, or say so."
            )
        parts += ["\n".join(["Your lessons for this skill:", *lessons])] if lessons else []
        return "\n\n".join(filter(None, parts))

    async def load(self, turn: Turn, arguments: Mapping[str, Any]) -> ToolResult:
        """Carry out `skill_load`: return a skill's instructions, or one of its other files."""
        skills = await self._library.of_turn(turn)
        name = str(arguments.get("name") or "")[:80]
        if (skill := skills.get(name)) is None:
            return ToolResult(
                f"You have no skill {name!r}{nearest(name, list(skills))}", failed=True
            )
        if (file := str(arguments.get("file") or SKILL_MD).removeprefix("./")) != SKILL_MD:
            return await self._reference(turn, skill, file)
        # A call by `crewlet tools call` has no turn, and does not count as a use of the skill.
        if turn.turn_id:
            await ageing.update(self._host, turn, skills, loaded=name)
            used = SkillUsed(
                agent_role=turn.seat.handle,
                turn_id=turn.turn_id,
                skill=name,
                source_page_id=skill.id,
                source_container=skill.space,
            )
            publish(self._host, used, turn)
        self._host.use(PageHooks).read(turn, "skill_loaded", {skill.id: skill.address})
        text = await self._text_of(turn, skill)
        if skill.file and skill.file.tools:
            await self._rules.loaded(turn, text)
        return ToolResult(text, whole=True)

    async def _reference(self, turn: Turn, skill: Skill, file: str) -> ToolResult:
        """Return another file of a skill, which is a page. An unreviewed one is withheld."""
        if (id := skill.references.get(file)) is None:
            hint = nearest(file[:200], list(skill.references)) or "; it has only Markdown files"
            return ToolResult(f"{skill.name} has no file {file[:200]!r}{hint}", failed=True)
        try:
            page = await self._library.page(id)
        except (LogRefusal, Rejected) as error:
            return ToolResult(f"{file} cannot be read: {error}", failed=True)
        if page.unreviewed or page.trashed:
            return ToolResult(f"{file} waits for a person's review, or was removed.", failed=True)
        self._host.use(PageHooks).read(turn, "skill_loaded", {id: f"{page.space}/{page.title}"})
        return ToolResult(page.body, whole=len(page.body) <= WHOLE_CHARS)
