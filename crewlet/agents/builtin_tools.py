"""The tools with which a model ends its turn, and the definition of a tool for a request."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from crewlet.agents.models.reply import Json
from crewlet.agents.prompt import MOST
from crewlet.turns.contract.tool import Tool
from crewlet.turns.contract.turn import SeatView

REPLY: Final = "reply"
A2A_ASK: Final = "a2a_ask"
ASK_PERSON: Final = "ask_person"

NAMES: Final = f"{REPLY}, {A2A_ASK}"
"""The tools that every loop knows."""

_TEXT: Final = {"type": "string"}


class Reply(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `reply`."""

    text: str


class Ask(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `a2a_ask`."""

    handle: str
    brief: str


class Question(Struct, frozen=True, forbid_unknown_fields=True):
    """The arguments of `ask_person`."""

    question: str


def tools_for(colleagues: Sequence[SeatView], *, may_be_silent: bool = False) -> list[Json]:
    """Return the tool definitions; `a2a_ask` only if there are colleagues.

    With more colleagues than the prompt lists, the schema allows any handle, and an unknown one is
    refused when it is asked.
    """
    silence = " Empty text if none is needed." if may_be_silent else ""
    reply = _tool(REPLY, f"Answer, and end the turn.{silence}", text=_TEXT)
    if not colleagues:
        return [reply]
    handle: Json = dict(_TEXT)
    if len(colleagues) <= MOST:
        handle["enum"] = [seat.handle for seat in colleagues]
    ask = _tool(
        A2A_ASK,
        "Ask a colleague, who sees only the brief, and end the turn.",
        handle=handle,
        brief=_TEXT,
    )
    return [reply, ask]


def ask_person_tool() -> Json:
    return _tool(
        ASK_PERSON,
        "Ask a person, who sees only the question. It may take hours.",
        question=_TEXT,
    )


def definition_of(tool: Tool) -> Json:
    """Describe a tool of the seat in the shape of chat completions."""
    return _definition(tool.name, tool.description, dict(tool.outline or tool.parameters))


def _tool(name: str, about: str, **parameters: Json) -> Json:
    schema = {
        "type": "object",
        "properties": parameters,
        "required": list(parameters),
    }
    return _definition(name, about, schema)


def _definition(name: str, about: str, schema: Json) -> Json:
    return {
        "type": "function",
        "function": {"name": name, "description": about, "parameters": schema},
    }
