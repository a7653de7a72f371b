"""Collects what a model is told and offered in a turn, beside the conversation."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

import msgspec
from msgspec import Struct

from crewlet.agents import prompt
from crewlet.agents.builtin_tools import ask_person_tool, definition_of, tools_for
from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.situation import ANSWER, NOTES, NOTES_HEADING, TIME
from crewlet.agents.conversation.rows import SYSTEM, TOOLS, Note
from crewlet.agents.models.reply import Json
from crewlet.agents.ports import Approver
from crewlet.agents.posting import RESULT_POSTED, posts_answer, posts_result
from crewlet.agents.services import AgentServices, agents_of
from crewlet.company.sections.routes import SOURCES
from crewlet.events import types
from crewlet.turns.context import conversation_in, is_in_chat
from crewlet.turns.contract.tool import Tool, instructions_of
from crewlet.turns.contract.turn import Turn
from crewlet.turns.runs.events import ENDS

_VENDORS: Final = frozenset(SOURCES) - {"generic", "pages"}


class Briefing(Struct, frozen=True, kw_only=True):
    """The parts of a model's request that stay the same in every round of a turn.

    - `situation`: the texts that change between turns, such as the time, by topic. They are as of
      `now`, and some are empty.
    - `tools`: the seat's own tools.
    - `definitions`: all offered tools: `reply`, the other built-in ones, and then the seat's.
    - `people`: set if the model may call `ask_person`.
    - `posts`: the node posts the reply where the message came from.
    - `expects_write`: people get an answer only if the model writes it with a tool.
    - `may_be_silent`: `reply` may have an empty text.
    """

    system: str
    situation: dict[str, str]
    now: datetime
    tools: Sequence[Tool]
    definitions: list[Json]
    people: Approver | None
    posts: bool
    may_be_silent: bool
    expects_write: bool

    @property
    def names(self) -> list[str]:
        """The names of the offered tools."""
        return [one["function"]["name"] for one in self.definitions]

    def wrote_outside(self, session: AgentSession) -> bool:
        """Whether the turn has made, or may have made, a write that others can see."""
        return any(session.written(tool.name) for tool in _outward(self.tools))


async def briefing_for(
    turn: Turn,
    session: AgentSession,
    system: str,
    *,
    tools: bool,
    asks_people: bool,
    may_be_silent: bool = False,
    tells_posting: bool = False,
) -> Briefing:
    """Build the briefing of a turn. Raises ToolsUnavailable.

    `tools` says whether the model can call tools at all. With `tells_posting`, the situation tells
    the model who will see its answer.
    """
    agents = agents_of(turn)
    offered = await session.tools() if tools else ()
    colleagues = turn.colleagues() if tools else ()
    people = agents.approvals if agents is not None and tools and asks_people else None
    posts = agents is not None and posts_answer(agents.company(), turn)
    now = datetime.now(UTC) if agents is None else agents.clock.now()
    with session.log.guarded():
        situation = {} if agents is None else await _situation(turn, agents, now)
    if tells_posting and (posts or not _continues_task(turn)):
        situation = {ANSWER: _audience_text(turn, offered, tools=tools, posts=posts), **situation}
    built_in = tools_for(colleagues, may_be_silent=may_be_silent)
    built_in += [ask_person_tool()] if people else []
    return Briefing(
        system=system_prompt(turn, system, offered, tools=tools),
        situation=situation,
        now=now,
        tools=offered,
        definitions=[*built_in, *map(definition_of, _tools_to_offer(offered))] if tools else [],
        people=people,
        posts=posts,
        may_be_silent=may_be_silent or posts,
        expects_write=not posts and bool(_outward(offered)) and _addressed_outside(turn),
    )


def system_prompt(turn: Turn, system: str, offered: Sequence[Tool], *, tools: bool) -> str:
    how = prompt.HOW_WITH_TOOLS if offered else prompt.HOW if tools else prompt.HOW_WITHOUT_TOOLS
    if any(tool.name == "workspace_push" for tool in offered):
        how += f"\n{prompt.WITH_CHECKOUT}"
    if instructions := instructions_of(offered):
        how += f"\n\n{instructions}"
    return prompt.system_text(turn, system, turn.colleagues() if tools else (), how)


async def keep_system(session: AgentSession, text: str) -> None:
    """Log the system text if it has changed, so that a person can read a past request."""
    if session.log.note(SYSTEM) != text:
        await session.log.stage(Note(key=SYSTEM, text=text))


async def keep_tools(session: AgentSession, definitions: Sequence[Mapping[str, Any]]) -> None:
    """Like `keep_system`, for the definitions of the tools."""
    text = "\n".join(msgspec.json.encode(one["function"]).decode() for one in definitions)
    if session.log.note(TOOLS) != text:
        await session.log.stage(Note(key=TOOLS, text=text))


def _tools_to_offer(tools: Sequence[Tool]) -> list[Tool]:
    """Return the tools to offer now, those that all seats share first.

    A provider caches the start of a request, so this order lets seats share that cache. A tool's
    `needed` is None if it is always offered, and otherwise says whether it is offered now.
    """
    needed = (tool for tool in tools if tool.needed is not False)
    return sorted(needed, key=lambda tool: (tool.needed is True, bool(tool.server)))


def _audience_text(turn: Turn, offered: Sequence[Tool], *, tools: bool, posts: bool) -> str:
    """Return the text that tells the model who will see its answer. It may be empty."""
    if posts:
        return prompt.POSTED if tools else prompt.POSTED_WITHOUT_TOOLS
    if tools and (agents := agents_of(turn)) and posts_result(agents.company(), turn):
        return RESULT_POSTED
    is_task = all(one.type == types.TASK_ASSIGNED and not one.subject for one in turn.events)
    return prompt.NOT_POSTED if _outward(offered) and not (is_task or is_in_chat(turn)) else ""


def _continues_task(turn: Turn) -> bool:
    """Whether the turn only continues a task, on a colleague's reply or the end of a run.

    Such events do not show who gets the answer, so what the first turn was told still holds.
    """
    later = (types.A2A_MESSAGE, *ENDS)
    return not conversation_in(turn) and all(one.type in later for one in turn.events)


async def _situation(turn: Turn, agents: AgentServices, now: datetime) -> dict[str, str]:
    """Return the texts that change between turns, by topic: the briefing notes and the time."""
    texts = [await text_for(turn) for text_for in agents.briefing]
    briefings = [prompt.FeatureBriefing(data=one) if isinstance(one, str) else one for one in texts]
    notes = "\n\n".join(filter(None, map(str, briefings)))
    return {
        NOTES: notes and f"{NOTES_HEADING}\n{notes}",
        TIME: prompt.time_text(now, agents.company().timezone),
    }


def _outward(tools: Sequence[Tool]) -> list[Tool]:
    """The writing tools whose effect others can see."""
    return [tool for tool in tools if tool.writes and not tool.private]


def _addressed_outside(turn: Turn) -> bool:
    """Whether an event of the turn is a vendor's notification that addresses the seat."""
    return any(
        event.type == types.EXTERNAL_NOTIFICATION
        and event.source in _VENDORS
        and event.addressed
        and not event.recon
        for event in turn.events
    )
