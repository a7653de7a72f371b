"""Holds a tool call back until the model has read the skills and lessons for that tool.

Suppose a skill has rules for `create_issue`. The model's first call of that tool is not made. Its
result is the text of the skill, and a request to call again. The second call is made.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from fnmatch import fnmatchcase
from typing import Final
from weakref import WeakKeyDictionary

from msgspec import Struct, field

from crewlet.agents.conversation.copies import untagged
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

CALL_AGAIN_NOTICE: Final = "Not made. Call again if this still holds."
RULES_ELSEWHERE_NOTICE: Final = (
    "The rules for this tool are in the result of another of these calls."
)

EXEMPT: Final = frozenset({"skill_load", "reply", "a2a_ask", "ask_person"})
MAX_NOTED: Final = 200
"""How many digests of rules that an agent program has read are kept for one conversation."""
DIGEST_CHARS: Final = 10

_SPLIT_FROM: Final = {"workspace_create": "workspace_edit"}
"""Maps a tool to the one that it was split from. A rule for the old tool covers both."""


class Rule(Struct, frozen=True, kw_only=True):
    """A text that must be read before a call. It comes from a `lesson` or from a `skill`.

    For a skill, `page` has the id and the address of its page.
    """

    text: str
    lesson: str = ""
    skill: str = ""
    page: tuple[str, str] = ("", "")

    @property
    def digest(self) -> str:
        return digest(untagged(self.text))[:DIGEST_CHARS]


def matches(tool: str, patterns: Sequence[str]) -> bool:
    names = (tool, _SPLIT_FROM.get(tool, tool))
    return any(fnmatchcase(name, pattern) for name in names for pattern in patterns)


class _Sent(Struct):
    """The rules that an agent program was sent in this attempt of a turn.

    `requests` maps a rule's digest to the number of model requests that the program had made when
    the rule was sent. `calls` has the tool and the arguments of each call that was held back.
    """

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
        """Return the unread rules as the call's result, or None if the call may be made.

        `context` has the messages of the built-in model loop. It is None for any other handler.
        """
        if call.name in EXEMPT or (context is None and not self._runs_program(turn)):
            return None  # a script would take the text for the result of its call
        rules = [
            *await self._of_skills(turn, call.name),
            *await self._lesson_rules(turn, call.name),
        ]
        if not rules:
            return None
        if context is None:
            unread, unsent = await self._unread_by_program(turn, call, rules)
        else:
            unread, unsent = _unread_by_model(context, rules)
        if not unread:
            return None
        self._publish(turn, call.name, unread, unsent)
        texts = [one.text for one in unsent] or [RULES_ELSEWHERE_NOTICE]
        return ToolResult("\n\n".join([*texts, CALL_AGAIN_NOTICE]), whole=True, withheld=True)

    def _runs_program(self, turn: Turn) -> bool:
        company = self._host.company()
        seat = company.seat(turn.seat.handle)
        handler = company.handler_of(seat) if seat else None
        return handler is not None and handler.program is not None

    async def _lesson_rules(self, turn: Turn, tool: str) -> list[Rule]:
        return [
            Rule(text=f"Your lesson for this tool:\n{next(lines_of([row]))}", lesson=row.id)
            for row in await self._host.use(Lessons).of_turn(turn)
            if row.active and row.active.tool and matches(tool, [row.active.tool])
        ]

    async def _unread_by_program(
        self, turn: Turn, call: ToolCall, rules: list[Rule]
    ) -> tuple[list[Rule], list[Rule]]:
        """Return the rules that an agent program has not read, and those of them not yet sent.

        The node cannot see the program's messages. A rule counts as read once the program has made
        a model request since it was sent. If its requests do not pass the node's gateway, a repeat
        of the held call counts instead.
        """
        state = state_of(turn)
        sent = self._sent.setdefault(turn.desk, _Sent())
        assert state.session is not None
        read_digests = state.session.log.note(PROGRAM_HAS_READ).split()
        requests_so_far = state.program_requests  # 0 if they do not pass the gateway
        if not requests_so_far and (call.name, call.arguments) in sent.calls:
            sent.requests.clear()
        just_sent = [one for one in rules if sent.requests.get(one.digest) == requests_so_far]
        unsent = [one for one in rules if one.digest not in read_digests and one not in just_sent]
        unread = [*just_sent, *unsent]
        if unread:
            sent.calls.add((call.name, call.arguments))
        sent.requests |= {one.digest: requests_so_far for one in unsent}
        await _record_as_sent(turn, sent, unsent)
        return unread, unsent

    async def loaded(self, turn: Turn, text: str) -> None:
        """Note that an agent program has loaded this skill itself, so that it is not sent again."""
        if turn.turn_id and self._runs_program(turn):
            rule = Rule(text=text)
            sent = self._sent.setdefault(turn.desk, _Sent())
            requests_so_far = state_of(turn).program_requests
            sent.requests |= {rule.digest: requests_so_far} if requests_so_far else {}
            await _record_as_sent(turn, sent, [rule])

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


async def _record_as_sent(turn: Turn, sent: _Sent, rules: list[Rule]) -> None:
    """Store in the conversation log that the program was sent these rules."""
    if rules and (session := state_of(turn).session) is not None:
        async with sent.noting:
            digests = [*session.log.note(PROGRAM_HAS_READ).split(), *(one.digest for one in rules)]
            kept = list(dict.fromkeys(digests))[-MAX_NOTED:]
            await session.log.set_note(PROGRAM_HAS_READ, " ".join(kept))


def _unread_by_model(
    context: Sequence[Message], rules: list[Rule]
) -> tuple[list[Rule], list[Rule]]:
    """Return the rules that the model lacked when it made the call, and those that it still lacks.

    The two differ if another call of the same answer has just got the rules. The tool results in
    `context` are searched for each rule's text, so a rule that compaction removed is sent again.
    """
    answer = max((n for n, one in enumerate(context) if one["role"] == "assistant"), default=0)

    def lacking(messages: Sequence[Message], wanted: list[Rule]) -> list[Rule]:
        results = [untagged(one["content"]) for one in messages if one["role"] == "tool"]
        return [rule for rule in wanted if not any(untagged(rule.text) in text for text in results)]

    unread = lacking(context[:answer], rules)
    return unread, lacking(context[answer:], unread)
