"""Cuts long tool results for a model, and serves the rest through the tool `read_more`."""

import hashlib
from collections.abc import Mapping
from typing import Any, Final

from crewlet.turns.contract.tool import Tool, ToolResult

PAGE_CHARS: Final = 8000
KEPT_CHARS: Final = 16_000_000
"""The most that one turn keeps. Above it, the oldest results are dropped."""

READ_MORE: Final = Tool(
    name="read_more",
    description="Read on in a cut result.",
    parameters={
        "type": "object",
        "properties": {
            "result": {"type": "string", "description": "Its name"},
            "start": {"type": "integer", "description": "Offset"},
        },
        "required": ["result", "start"],
    },
)


def name_of(text: str) -> str:
    """Return the name under which `read_more` serves this text.

    It is a hash of the text, so that a name from an earlier attempt never means another text.
    """
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:8]


def call_for(name: str, start: int) -> str:
    return f'read_more(result="{name}", start={start})'


class LongResults:
    """The whole text of one attempt's long results."""

    def __init__(self) -> None:
        self._texts: dict[str, str] = {}

    def first_page(self, text: str) -> str:
        if len(text) <= PAGE_CHARS:
            return text
        name = name_of(text)
        self.keep(name, text)
        return self._page(name, 0)

    def has(self, name: str) -> bool:
        return name in self._texts

    def keep(self, name: str, text: str) -> None:
        while self._texts and sum(map(len, self._texts.values())) + len(text) > KEPT_CHARS:
            del self._texts[next(iter(self._texts))]
        self._texts[name] = text

    def read_more(self, arguments: Mapping[str, Any]) -> ToolResult:
        name = str(arguments.get("result"))
        start = arguments.get("start")
        if name not in self._texts:
            return ToolResult("That result is not available. Read it again with its tool.", True)
        size = len(self._texts[name])
        if type(start) is not int or not 0 <= start < size:
            return ToolResult(f"`start` must be a whole number from 0 to {size - 1}.", True)
        return ToolResult(self._page(name, start))

    def _page(self, name: str, start: int) -> str:
        text = self._texts[name]
        end = start + PAGE_CHARS
        if end >= len(text):
            return text[start:]
        more = f"[{len(text) - end} more: {call_for(name, end)}]"
        return f"{text[start:end]}\n{more}"
