"""Reads the tool calls that a server has left in a model's text.

A model writes a tool call as text, and the server should turn it into a structured call. Some
servers do not, and the answer's text is then, for example:

    <tool_call>{"name": "read_file", "arguments": {"path": "a.py"}}</tool_call>

Such a call is made if it can be parsed. It must not be shown to a person as the answer.
"""

import json
import re
from collections.abc import Collection
from typing import Final

from crewlet.agents.models.reply import Json, decoded

_MARKS: Final = ("<tool_call>", "[TOOL_CALLS]", "<|python_tag|>", "<|tool_call|>")
_CALL_STARTS: Final = (*_MARKS, "<function=", "<function_calls>", "<invoke name=", "<|tool_call")
_ANY_MARK: Final = "|".join(map(re.escape, _MARKS))
_FRAME: Final = re.compile(rf"(?:\s|</tool_call>|</?tools>|```(?:json|tool_\w+)?|{_ANY_MARK})*")
"""The white space, tags and code fences before and between calls."""

_NAME_FIRST: Final = re.compile(r"`?([\w-]+)`?:?\s*\(?(?=\{)")
"""A tool's name before its JSON arguments, as in `read_file {...}` or `read_file({...})`."""
_LIKE_PYTHON: Final = re.compile(r"""[`\[]?([\w-]+)\((?:\w+ ?=|["']|\)\]?$)""")
"""The start of a call in Python syntax, such as `read_file(path="a.py")`."""
_NAME: Final = re.compile(r"""["'](?:name|tool|function)["']\s*:\s*["'][a-z][\w.-]*["']""")
_ARGUMENTS: Final = re.compile(r"""["'](?:arguments|parameters|args)["']\s*:\s*["']?\{""")
_CALL_LINE: Final = re.compile(
    rf'^(?:{_ANY_MARK})? ?\[?\{{\s*"name":\s*"([\w-]+)",\s*"(?:arguments|parameters)"', re.MULTILINE
)
"""A line that starts with a call as a JSON object. The group is the tool's name."""
_FIRST_KEY: Final = re.compile(
    r"""\[?\s*\{\s*["'](?:name|tool|tool_calls?|function|type|id|arguments)["']"""
)
"""The start of a JSON object whose first key is typical of a tool call."""
_FIRST_WORD: Final = re.compile(r"[\w-]*")
_CALL_HEAD: Final = 100
"""How many characters `begins_call` waits for before it judges a doubtful line."""


def calls_in(text: str, names: Collection[str]) -> list[Json]:
    """Return the tool calls with which a text starts, if all are of the tools `names`; else [].

    Lines after them are dropped, because the model wrote those without knowing the results. A call
    inside a sentence, or in a code block with text after it, may be an example, and is not
    returned.
    """
    calls: list[Json] = []
    after = text
    while (found := _leading_json(_without_leading_markup(after))) is not None:
        value, after = found
        for one in value if isinstance(value, list) else [value]:
            if not isinstance(one, dict) or str(one.get("name")) not in names:
                return []
            arguments = one.get("arguments", one.get("parameters"))
            if not isinstance(arguments, dict | str):
                return []
            calls.append({"name": one["name"], "arguments": arguments})
    rest = _without_leading_markup(after)
    is_example = text.startswith("`") or "\n" not in after.removesuffix(rest)
    return [] if rest and (is_example or _starts_like_call(rest, names)) else calls


def is_call_markup(text: str, names: Collection[str] = ()) -> bool:
    """Whether the text tries to call a tool, and so is no answer for a reader.

    `names` are the offered tools. If there are none, JSON that looks like a call counts as an
    answer. So does a call in a code block after a sentence, which is taken for an example.
    """
    prose = "".join(text.split("```")[::2])
    has_call = any(name in names for name in _CALL_LINE.findall(prose))
    return has_call or _starts_like_call(text, names)


def begins_call(start: str, names: Collection[str]) -> bool | None:
    """Whether a line that is still streaming in, and begins with `start`, may be a tool call.

    Returns None if more of the text is needed to decide.
    """
    if start.startswith(_CALL_STARTS):
        return True
    if any(mark.startswith(start) for mark in _CALL_STARTS):
        return None
    after_word = _FIRST_WORD.sub("", start, count=1)
    word = start.removesuffix(after_word)
    if not after_word:
        return None if any(name.startswith(word) for name in names) else False
    if not names or not (word in names or start[0] in "<[{`"):
        return False
    if len(start) < _CALL_HEAD:
        return None
    return (
        _starts_like_call(start, names)
        or _FIRST_KEY.match(_without_leading_markup(start)) is not None
    )


def _starts_like_call(text: str, names: Collection[str]) -> bool:
    if text.startswith(_CALL_STARTS):
        return True
    text = _without_leading_markup(text)
    if named := _NAME_FIRST.match(text) or _LIKE_PYTHON.match(text):
        return named[1] in names
    return bool(names and _FIRST_KEY.match(text) and _NAME.search(text) and _ARGUMENTS.search(text))


def _without_leading_markup(text: str) -> str:
    """Remove the white space, tags and code fences at the start of the text."""
    return _FRAME.sub("", text, count=1)


def _leading_json(text: str) -> tuple[object, str] | None:
    """Return the JSON value at the start of the text and the text after it, or None.

    The value is an object or a list. `name {...}` is returned as an object with `name` and
    `arguments`.
    """
    named = _NAME_FIRST.match(text)
    start = named.end() if named else 0
    if not text.startswith(("{", "["), start):
        return None
    try:
        _, end = json.JSONDecoder().raw_decode(text, start)
    except ValueError, RecursionError:
        return None
    value = decoded(text[start:end])  # unlike `json`, it refuses NaN and half characters
    if named:
        return {"name": named[1], "arguments": value}, text[end:].removeprefix(")")
    return value, text[end:]
