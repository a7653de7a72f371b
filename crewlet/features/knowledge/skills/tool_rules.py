"""Holds a call back until its model has read the skills and the lessons for that tool."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from fnmatch import fnmatchcase
from typing import Final
from weakref import WeakKeyDictionary

from msgspec import Struct, field

from crewlet.agents.conversation.memory.handover import PROGRAM_HAS_READ
from crewlet.agents.conversation.rows import Message
from crewlet.agents.ports import ToolCall
from crewlet.events.bodies import ToolSkillBlocked
from crewlet.features.knowledge.learning.events import publish
from crewlet.features.knowledge.learning.in_turn import lines_of
from crewlet.features.knowledge.learning.lesson import digest
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.features.knowledge.pages.hooks import PageHooks
from crewlet.framework.feature import Host
from crewlet.turns.contract.tool import ToolResult
from crewlet.turns.contract.turn import Turn, state_of

NOT_MADE: Final = "Not made. Call again if this still holds."
ELSEWHERE: Final = "The rules for this tool are in the result of another of these calls."

EXEMPT: Final = frozenset({"skill_load", "reply", "a2a_ask", "ask_person"})
MAX_NOTED: Final = 200
DIGEST_CHARS: Final = 10

_SPLIT_FROM: Final = {"workspace_create": "workspace_edit"}
"""A rule for a tool also covers the tool that has taken over a part of its work."""


class Rule(Struct, frozen=True, kw_only=True):
    """The text of a `lesson`, or that of a `skill` with the id and the address of its page."""

    text: str
    lesson: str = ""
    skill: str = ""
    page: tuple[str, str] = ("", "")

    @property
    def digest(self) -> str:
        return digest(self.text)[:DIGEST_CHARS]


def matches(tool: str, patterns: Sequence[str]) -> bool:
    names = (tool, _SPLIT_FROM.get(tool, tool))
    return any(fnmatchcase(name, pattern) for name in names for pattern in patterns)


class _Sent(Struct):
    """What a program was sent in this attempt: after how many requests, and instead of what."""

    requests: dict[str, int] = {}
    calls: set[tuple[str, str]] = set()
    noting: asyncio.Lock = field(default_factory=asyncio.Lock)


class ToolRules:
    """A `CallCheck`. `of_skills(turn, tool)` returns the rules that skills have for a tool."""

    def __init__(self, host: Host, of_skills: Callable[[Turn, str], Awaitable[list[Rule]]]) -> None:
        self._host = host
        self._of_skills = of_skills
        self._sent: WeakKeyDictionary[object, _Sent] = WeakKeyDictionary()

    async def __call__(
        self, turn: Turn, call: ToolCall, context: Sequence[Message] | None
    ) -> ToolResult | None:
        if call.name in EXEMPT or (context is None and not self._runs_program(turn)):
            return None  # a script would take the text for the result of its call
        rules = [*await self._of_skills(turn, call.name), *await self._of_lessons(turn, call.name)]
        if not rules:
            return None
        if context is None:
            unread, unsent = await self._for_program(turn, call, rules)
        else:
            unread, unsent = _for_model(context, rules)
        if not unread:
            return None
        self._publish(turn, call.name, unread, unsent)
        texts = [one.text for one in unsent] or [ELSEWHERE]
        return ToolResult("\n\n".join([*texts, NOT_MADE]), whole=True, withheld=True)

    def _runs_program(self, turn: Turn) -> bool:
        company = self._host.company()
        seat = company.seat(turn.seat.handle)
        handler = company.handler_of(seat) if seat else None
        return handler is not None and handler.program is not None

    async def _of_lessons(self, turn: Turn, tool: str) -> list[Rule]:
        return [
            Rule(text=f"Your lesson for this tool:\n{next(lines_of([row]))}", lesson=row.id)
            for row in await self._host.use(Lessons).of_turn(turn)
            if row.active and row.active.tool and matches(tool, [row.active.tool])
        ]

    async def _for_program(
        self, turn: Turn, call: ToolCall, rules: list[Rule]
    ) -> tuple[list[Rule], list[Rule]]:
        """A program has read a result once it has asked its model again. If its requests do not
        pass the gateway, only the repeat of a withheld call shows that."""
        state = state_of(turn)
        sent = self._sent.setdefault(turn.desk, _Sent())
        assert state.session is not None
        noted = state.session.log.note(PROGRAM_HAS_READ).split()
        asked = state.program_requests
        if not asked and (call.name, call.arguments) in sent.calls:
            sent.requests.clear()
        on_the_way = [one for one in rules if sent.requests.get(one.digest) == asked]
        unsent = [one for one in rules if one.digest not in noted and one not in on_the_way]
        unread = [*on_the_way, *unsent]
        if unread:
            sent.calls.add((call.name, call.arguments))
        sent.requests |= {one.digest: asked for one in unsent}
        await _note(turn, sent, unsent)
        return unread, unsent

    async def loaded(self, turn: Turn, text: str) -> None:
        """A program that loads a tool skill need not be shown it again."""
        if turn.turn_id and self._runs_program(turn):
            rule = Rule(text=text)
            sent = self._sent.setdefault(turn.desk, _Sent())
            asked = state_of(turn).program_requests
            sent.requests |= {rule.digest: asked} if asked else {}
            await _note(turn, sent, [rule])

    def _publish(self, turn: Turn, tool: str, unread: list[Rule], unsent: list[Rule]) -> None:
        blocked = ToolSkillBlocked(
            agent_role=turn.seat.handle,
            turn_id=turn.turn_id,
            tool=tool,
            skills=tuple(one.skill for one in unread if one.skill),
            lessons=tuple(one.lesson for one in unread if one.lesson),
        )
        publish(self._host, blocked, turn)
        pages = dict(one.page for one in unsent if one.skill)
        self._host.use(PageHooks).read(turn, "skill_injected", pages)


async def _note(turn: Turn, sent: _Sent, rules: list[Rule]) -> None:
    if rules and (session := state_of(turn).session) is not None:
        async with sent.noting:
            digests = [*session.log.note(PROGRAM_HAS_READ).split(), *(one.digest for one in rules)]
            kept = list(dict.fromkeys(digests))[-MAX_NOTED:]
            await session.log.set_note(PROGRAM_HAS_READ, " ".join(kept))


def _for_model(context: Sequence[Message], rules: list[Rule]) -> tuple[list[Rule], list[Rule]]:
    """Return the rules that the model lacked when it answered, and those that it still lacks.

    The messages themselves are the record, so compaction and a rerun need no care."""
    answer = max((n for n, one in enumerate(context) if one["role"] == "assistant"), default=0)

    def lacking(messages: Sequence[Message], wanted: list[Rule]) -> list[Rule]:
        results = [one["content"] for one in messages if one["role"] == "tool"]
        return [rule for rule in wanted if not any(rule.text in text for text in results)]

    unread = lacking(context[:answer], rules)
    return unread, lacking(context[answer:], unread)
