"""Keeps a model from writing `***` back in the place of a secret. No I/O.

A model reads a record from a tool server, adds a sentence, and saves it. If the node has hidden a
value in that record, the write would destroy the value at the server. So the model is told of the
mask, and a write that repeats such a line is refused.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from crewlet.common.redaction import HIDDEN, known_secrets, redacted
from crewlet.turns.contract.tool import ToolResult

MASK_NOTICE: Final = f"[{HIDDEN} stands for a secret, which is hidden from you]"

KEEP_SECRET: Final = (
    f"Not called: {HIDDEN} stands for a hidden secret, which this write would destroy. "
    "Leave that field as it is, and put your addition elsewhere, such as into a comment. "
    "If you only quote the line, leave out the stars."
)


class MaskedLines:
    """The lines that one turn's model has seen with a mask."""

    def __init__(self, earlier_masked: Iterable[str] = ()) -> None:
        self._seen = {line for result in earlier_masked for line in _seen_in_logged(result)}

    def note(self, result: ToolResult) -> ToolResult:
        """Remember the result's masked lines, and return it with a notice that explains `***`."""
        self._seen |= result.masked
        if not result.masked or MASK_NOTICE in result.text:
            return result
        return replace(result, notice=f"{MASK_NOTICE} {result.notice}".rstrip())

    def are_repeated_in(self, arguments: Mapping[str, Any]) -> bool:
        """Whether an argument repeats a masked line: whole, in part, or with an addition."""
        return bool(self._seen) and any(map(self._repeats, _nested_strings(dict(arguments))))

    def _repeats(self, value: str) -> bool:
        # Stars alone are also a rule in Markdown, so they count only as a whole value.
        if value.strip() == HIDDEN:
            return any(line.endswith(HIDDEN) for line in self._seen)
        return any(
            written in seen or seen in written
            for written in filter(_has_text, lines_with_mask(value))
            for seen in filter(_has_text, self._seen)
        )


def lines_with_mask(text: str) -> frozenset[str]:
    """The lines that have the mask's stars, whether or not these hide a secret."""
    return frozenset(line.strip() for line in text.split("\n") if HIDDEN in line)


def masked_lines(texts: Iterable[str]) -> frozenset[str]:
    """The lines of a result's blocks that have a secret, as the model sees them."""
    secrets = known_secrets()

    def newly_masked_in(value: str) -> frozenset[str]:
        return lines_with_mask(redacted(value, secrets)) - lines_with_mask(value)

    found: set[str] = set()
    for text in texts:
        # A secret in JSON may also be a key or a number.
        of_values = {line for value in _texts_in(text) for line in newly_masked_in(value)}
        found |= of_values or newly_masked_in(text)
    return frozenset(found)


def _seen_in_logged(result: str) -> frozenset[str]:
    """Return the masked lines of a result with a secret, which an earlier attempt has logged.

    The log does not tell a mask from stars that the result had anyway, so all lines with stars
    count. The node's notices follow the tool's text, which may be JSON.
    """
    texts = [result]
    if (text := result.lstrip()).startswith(("{", "[")):
        with suppress(ValueError, RecursionError):
            data, end = json.JSONDecoder().raw_decode(text)
            texts = [*_nested_strings(data), text[end:]]
    return frozenset(line for text in texts for line in lines_with_mask(text))


def _texts_in(text: str) -> Iterator[str]:
    """The text, or its strings if it is JSON: a model writes those back without their escapes."""
    data = _parsed(text)
    return iter([text]) if data is None else _nested_strings(data)


def _parsed(text: str) -> Any:
    try:
        return json.loads(text) if text.lstrip().startswith(("{", "[")) else None
    except ValueError, RecursionError:
        return None


def _nested_strings(data: Any) -> Iterator[str]:
    unread = [data]
    while unread:
        match unread.pop():
            case str(text):
                yield text
            case dict(fields):
                unread += fields.values()
            case list(items):
                unread += items


def _has_text(line: str) -> bool:
    return bool(line.strip("* "))
