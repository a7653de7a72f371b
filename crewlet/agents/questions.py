"""The tools with which a model or a turn's process asks a colleague or a person."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from crewlet.agents.builtin_tools import (
    A2A_ASK,
    ASK_PERSON,
    Ask,
    Question,
    ask_person_tool,
    misfit,
    tools_for,
)
from crewlet.agents.services import agents_of
from crewlet.errors import AskRefused
from crewlet.turns.context import fence_of, node_context
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

PERSON_ASKED: Final = "A person was asked; end your turn now. The answer will wake you."
WAITING: Final = "Not called: a person was asked; end your turn now."


class Questions:
    """The `ToolSource` of `a2a_ask` and `ask_person` for one turn.

    `asked` has the receipt of each question to a colleague: the text that confirms that it was
    sent. The tool's result is that receipt followed by `suffix`.

    A question to a person is posted on the turn's work item if possible, which sets `on_item`.
    Otherwise the turn must wait for the answer, which sets `parked`.
    """

    def __init__(self, suffix: str = "") -> None:
        self.parked: Parked | None = None
        self.on_item = False
        self.asked: dict[Ask, str] = {}
        self._suffix = suffix

    def has(self, name: str) -> bool:
        return name in (A2A_ASK, ASK_PERSON)

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        built_in = [*tools_for(turn.colleagues()), ask_person_tool()]
        return [Tool(**one["function"]) for one in built_in if self.has(one["function"]["name"])]

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        try:
            if name == A2A_ASK:
                return await self._ask_colleague(turn, msgspec.convert(arguments, Ask))
            return await self._ask_person(turn, msgspec.convert(arguments, Question))
        except AskRefused as error:
            return ToolResult(f"refused: {error}", failed=True)
        except msgspec.ValidationError as error:
            return ToolResult(misfit(name, error, Ask if name == A2A_ASK else Question), True)

    async def _ask_colleague(self, turn: Turn, ask: Ask) -> ToolResult:
        """Ask once, also if the question is repeated later."""
        if ask not in self.asked:
            self.asked[ask] = (await turn.ask(ask.handle, ask.brief)).answer or ""
        return ToolResult(self.asked[ask] + self._suffix)

    async def _ask_person(self, turn: Turn, asked: Question) -> ToolResult:
        if not (question := asked.question.strip()):
            return ToolResult("a question is never empty", failed=True)
        if (context := node_context(turn)) and (person := await context.ask_on_item(question)):
            self.on_item = True
            # The receipt becomes the turn's answer. An answer that repeats a comment is not posted,
            # so using the question as the receipt avoids a second post.
            self.asked[Ask(person, question)] = question
            return ToolResult(PERSON_ASKED)
        agents = agents_of(turn)
        approvals = None if agents is None else agents.approvals
        if approvals is None:
            raise AskRefused("this node cannot ask a person")
        turn.checkpoint()
        self.parked = await approvals.ask_person(turn, question, fence=fence_of(turn))
        return ToolResult(PERSON_ASKED)
