"""Read the Atlassian Document Format, in which Forge and Jira's REST API version 3 send text."""

from collections.abc import Iterator, Mapping
from typing import Final

from crewlet.sources import fields
from crewlet.sources.chat import moment
from crewlet.sources.compose import bounded
from crewlet.sources.quoting import attached

MAX_CHARS: Final = 1_000_000
"""The text of a document can be longer than its JSON, and must fit a message."""

_QUOTE: Final = "{quote}\n"
_CELL_END: Final = " | "
_ROW_END: Final = " |\n"
_ENDS: Final[Mapping[str, str]] = {
    **dict.fromkeys(("paragraph", "heading", "rule", "blockCard", "embedCard"), "\n"),
    **dict.fromkeys(("taskItem", "decisionItem"), "\n"),
    "codeBlock": "\n```\n",
    "blockquote": _QUOTE,
    "tableCell": _CELL_END,
    "tableHeader": _CELL_END,
    "tableRow": _ROW_END,
}
"""The text that follows the content of each kind of block."""
_REPLACES: Final[Mapping[str, str]] = {_CELL_END: "\n", _ROW_END: _CELL_END}
"""A cell's end replaces that of its last paragraph, and a row's end that of its last cell."""


def text(value: object) -> str:
    """Return a document as text. A string is returned unchanged, and any other value gives ''."""
    if isinstance(value, str):
        return value
    pieces = [""]
    for piece in filter(None, map(_text_of, _nodes(value))):
        if pieces[-1] == _REPLACES.get(piece):
            pieces.pop()
        pieces.append(piece)
    return bounded("".join(pieces).strip(), MAX_CHARS)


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
        if kind in _ENDS:
            stack.append({"type": "text", "text": _ENDS[kind]})
        if isinstance(content, list):
            stack += reversed(content)


def _text_of(node: object) -> str:
    """Return the text that a node itself contributes, before that of its content."""
    match fields.text(node, "type"):
        case "text":
            links = (fields.short(mark, "attrs", "href") for mark in fields.items(node, "marks"))
            words = fields.text(node, "text")
            if "strike" in fields.names(node, ["marks"], "type"):
                words = f"~~{words}~~"
            link = fields.first(links)
            return f"{words} ({link})" if link and link != words else words
        case "hardBreak":
            return "\n"
        case "listItem" | "decisionItem":
            return "- "
        case "taskItem" if fields.text(node, "attrs", "state") == "DONE":
            return "[x] "
        case "tableRow":
            return "| "
        case "date":
            return _date(node)
        case "media" | "mediaInline":
            named = f"{_attribute(node, 'alt')} {_attribute(node, 'url')}".strip()
            return f"\n{attached('[file] ' + (named or 'unnamed'))}\n"
        case "expand" | "nestedExpand" if title := _attribute(node, "title"):
            return f"\n{attached(title)}\n"
        case "codeBlock":
            return "```\n"
        case "blockquote":
            return _QUOTE
        case "mention":
            return fields.short(node, "attrs", "text") or f"@{fields.name(node, 'attrs', 'id')}"
    return fields.first(_attribute(node, key) for key in ("text", "url", "shortName"))


def _attribute(node: object, key: str) -> str:
    return fields.short(node, "attrs", key)


def _date(node: object) -> str:
    epoch_ms = str(fields.number(node, "attrs", "timestamp") or _attribute(node, "timestamp"))
    return moment(epoch_ms[:-3]).partition("T")[0] or "[date]"
