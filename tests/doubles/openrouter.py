"""What OpenRouter passes on to Anthropic of a chat completion's cache marks.

Source: openrouter.ai/docs/guides/best-practices/prompt-caching. Without a mark nothing is cached.
One at the top level goes to the last block. That on a tool is as pydantic-ai's client sends it.
"""

from tests.doubles.common import Asked


def _blocks(message):
    content = message.get("content") or []
    parts = [{"type": "text", "text": content}] if isinstance(content, str) else content
    return [*parts, *message.get("tool_calls", ())]


def at_anthropic(asked):
    """The request in the form that `tests.doubles.cache` reads."""
    body = asked.body
    system = [one for one in body["messages"] if one["role"] == "system"]
    said = [one for one in body["messages"] if one["role"] != "system"]
    messages = [{"role": one["role"], "content": _blocks(one)} for one in said]
    if mark := body.get("cache_control"):
        last = messages[-1]["content"]
        last[-1] = last[-1] | {"cache_control": mark}
    passed = {
        "tools": body.get("tools", []),
        "system": [block for one in system for block in _blocks(one)],
        "messages": messages,
    }
    return Asked("anthropic", asked.model, passed, asked.headers)
