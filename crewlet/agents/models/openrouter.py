"""Marks a request for Claude's cache, which OpenRouter does not do by itself. No I/O.

Source: openrouter.ai/docs/guides/best-practices/prompt-caching.
"""

from typing import Final
from urllib.parse import urlsplit

from crewlet.agents.models.anthropic_wire import CACHED
from crewlet.agents.models.reply import Json

HOST: Final = "openrouter.ai"


def is_openrouter(url: str) -> bool:
    return f".{urlsplit(url).hostname}".endswith(f".{HOST}")


def with_cache_marks(fields: Json) -> Json:
    """Return the request with cache marks at the end of the tools, system text and messages."""
    if "claude" not in fields["model"].lower():
        return fields
    if "messages" not in fields:  # the Responses API takes the mark only at its top level
        return fields | CACHED
    messages = list(fields["messages"])
    if any(map(_is_marked, messages)):  # by a Python handler; Claude takes only four marks
        return fields
    filled = [index for index, one in enumerate(messages) if str(one.get("content") or "").strip()]
    system = [index for index in filled if messages[index]["role"] == "system"]
    for index in {*system[-1:], *filled[-1:]}:
        content = messages[index]["content"]
        parts = [{"type": "text", "text": content}] if isinstance(content, str) else content
        messages[index] = messages[index] | {"content": _last_marked(parts)}
    tools = {"tools": _last_marked(fields["tools"])} if fields.get("tools") else {}
    return fields | tools | {"messages": messages}


def _is_marked(message: Json) -> bool:
    content = message.get("content")
    return isinstance(content, list) and any("cache_control" in part for part in content)


def _last_marked(blocks: list[Json]) -> list[Json]:
    return [*blocks[:-1], blocks[-1] | CACHED]
