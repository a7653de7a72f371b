"""Read the Atlassian Document Format, in which Forge and Jira's REST API version 3 send text."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from crewlet.sources import fields

_BLOCKS: Final = frozenset({"paragraph", "heading", "rule", "blockCard", "taskItem"})
_QUOTE: Final = "{quote}\n"


def text(value: object) -> str:
    """Return a document as text. A string is returned unchanged, and any other value gives ''."""
    if isinstance(value, str):
        return value
    return "".join(map(_text_of, _nodes(value))).strip()


def mentions(document: object) -> Iterator[str]:
    """Yield the account id of each mention."""
    for node in _nodes(document):
        if fields.text(node, "type") == "mention" and (who := fields.name(node, "attrs", "id")):
            yield who


def _nodes(document: object) -> Iterator[object]:
    """Yield the nodes in reading order, and after each block the text that ends it.

    It uses a stack, because a document can be nested deeper than Python's recursion limit allows.
    """
    stack: list[object] = [document] if isinstance(document, dict) else []
    while stack:
        node = stack.pop()
        yield node
        kind = fields.text(node, "type")
        content = fields.at(node, "content")
        if kind in _BLOCKS or kind == "codeBlock":
            stack.append({"type": "text", "text": "\n```\n" if kind == "codeBlock" else "\n"})
        if kind == "blockquote":
            stack.append({"type": "text", "text": _QUOTE})
        if isinstance(content, list):
            stack += reversed(content)


def _text_of(node: object) -> str:
    match fields.text(node, "type"):
        case "text":
            links = (fields.short(mark, "attrs", "href") for mark in fields.items(node, "marks"))
            words = fields.text(node, "text")
            link = fields.first(links)
            return f"{words} ({link})" if link and link != words else words
        case "hardBreak":
            return "\n"
        case "listItem":
            return "- "
        case "codeBlock":
            return "```\n"
        case "blockquote":
            return _QUOTE
        case "mention":
            return fields.short(node, "attrs", "text") or f"@{fields.name(node, 'attrs', 'id')}"
    return fields.first(fields.short(node, "attrs", key) for key in ("text", "url", "shortName"))
