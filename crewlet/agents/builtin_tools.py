"""The tools with which a model ends its turn, and the definition of a tool for a request."""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from crewlet.agents.models.errors import cut
from crewlet.agents.models.reply import REPLY_TOOL, Json
from crewlet.turns.contract.tool import Tool
from crewlet.turns.contract.turn import SeatView

REPLY: Final = REPLY_TOOL
A2A_ASK: Final = "a2a_ask"
ASK_PERSON: Final = "ask_person"

NAMES: Final = f"{REPLY}, {A2A_ASK}"
"""The tools that every loop knows."""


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
    """Return the definitions of `reply` and, if there are colleagues, of `a2a_ask`.

    The colleagues' handles are listed in the system text, not here. So all seats send the same
    definitions, and can share the provider's prompt cache.
    """
    text = "Your answer; may be empty" if may_be_silent else "Your answer"
    reply = _tool(REPLY, "End your turn, once the work is done.", text=text)
    ask = _tool(
        A2A_ASK,
        "Ask an AI colleague and end your turn. The answer wakes you.",
        handle="The colleague",
        brief="All they need to know",
    )
    return [reply, ask] if colleagues else [reply]


def ask_person_tool() -> Json:
    return _tool(ASK_PERSON, "Ask a person. It may take hours.", question="All they will see")


def misfit(name: str, error: Exception, kind: type) -> str:
    """Refuse a call's arguments, and name those that would work."""
    fields = ", ".join(getattr(kind, "__struct_fields__", ())) or "a JSON object"
    return f"the arguments of {name} do not fit: {cut(str(error))}; it takes: {fields}"


def definition_of(tool: Tool) -> Json:
    """Describe a tool of the seat in the shape of chat completions."""
    return _definition(tool.name, tool.description, dict(tool.outline or tool.parameters))


def _tool(name: str, about: str, **parameters: str) -> Json:
    schema = {
        "type": "object",
        "properties": {
            key: {"type": "string", "description": text} for key, text in parameters.items()
        },
        "required": list(parameters),
    }
    return _definition(name, about, schema)


def _definition(name: str, about: str, schema: Json) -> Json:
    return {
        "type": "function",
        "function": {"name": name, "description": about, "parameters": schema},
    }
