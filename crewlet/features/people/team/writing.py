"""Writes values as YAML, the way a person would type them. No I/O.

`rewrite.py` puts the results into a company file. A string is quoted only where it must be.
"""

import json
import re
from collections.abc import Iterator
from typing import Final

from crewlet.company.scalars import NOTHING
from crewlet.features.people.team.spans import Data

INDENT_SPACES: Final = 2
"""The spaces by which each level is indented."""
MAX_INLINE_CHARS: Final = 60
"""The longest list or mapping of texts that is written on one line."""

_PLAIN: Final = re.compile(r"\w(?:[^:#]|:(?=\S)|(?<=\S)#)*(?<!\s)")
"""A string that needs no quotes: it starts with a word, and has no `: `, ` #` or final space."""
_SPECIAL_IN_FLOW: Final = re.compile(r"[,\[\]{}?:]")
_FLAGS: Final = frozenset({"y", "n", "yes", "no", "on", "off"})
"""Other YAML readers, such as an editor's, take these for true and false."""


def inline(data: Data, *, flow: bool = False, quote: str = "") -> str:
    """Write any value on one line.

    `flow` says that it stands inside `[...]` or `{...}`, where more characters need quotes. `quote`
    is the quotation mark that strings should have, or '' to quote only where needed.
    """
    if isinstance(data, dict):
        pairs = (pair(key, one, quote=quote) for key, one in data.items())
        return f"{{{', '.join(pairs)}}}"
    if isinstance(data, list):
        return f"[{', '.join(inline(one, flow=True, quote=quote) for one in data)}]"
    if data is None:
        return ""
    text: str = data
    if text.isprintable():
        if quote == "'":
            return "'" + text.replace("'", "''") + "'"
        is_reserved = text in NOTHING or text.lower() in _FLAGS
        is_special = flow and _SPECIAL_IN_FLOW.search(text)
        if not (quote or is_reserved or is_special) and _PLAIN.fullmatch(text):
            return text
    return f'"{"".join(map(_escaped, text))}"'


def pair(key: str, data: Data, *, quote: str = "") -> str:
    return f"{inline(key, flow=True, quote=quote)}: {inline(data, flow=True, quote=quote)}"


def _escaped(character: str) -> str:
    if character.isprintable() and character not in '"\\':
        return character
    return json.dumps(character)[1:-1] if ord(character) <= 0xFFFF else f"\\U{ord(character):08x}"


def fits_block(data: Data) -> bool:
    """Whether this is a string that a plain `|` block can hold.

    It cannot if the string has white space at either end, or control characters.
    """
    is_text = isinstance(data, str) and data == data.strip()
    return is_text and data != "" and data.replace("\n", "").isprintable()


def indented(lines: list[str], column: int) -> list[str]:
    return [" " * column + line if line else "" for line in lines]


def entry_lines(key: str, data: Data, *, blocks: bool) -> list[str]:
    """Write a key and its value in block style, at column 0.

    With `blocks`, a string of several lines becomes a `|` block.
    """
    head = f"{inline(key)}:"
    if blocks and fits_block(data) and "\n" in data:
        return [f"{head} |", *indented(data.split("\n"), INDENT_SPACES)]
    if not isinstance(data, dict | list) or _is_short(data):
        return [f"{head} {inline(data)}".rstrip()]
    return [head, *indented(list(_lines(data, blocks)), INDENT_SPACES)]


def item_lines(data: Data, *, blocks: bool) -> list[str]:
    """Write an item of a list in block style, with its dash at column 0."""
    if not (isinstance(data, dict) and data):
        return [f"- {inline(data)}".rstrip()]
    first, *rest = _lines(data, blocks)
    return [f"- {first}", *indented(rest, INDENT_SPACES)]


def _lines(data: dict[str, Data] | list[Data], blocks: bool) -> Iterator[str]:
    if isinstance(data, dict):
        for key, one in data.items():
            yield from entry_lines(key, one, blocks=blocks)
    else:
        for one in data:
            yield from item_lines(one, blocks=blocks)


def _is_short(data: dict[str, Data] | list[Data]) -> bool:
    values = data.values() if isinstance(data, dict) else data
    return all(isinstance(one, str) for one in values) and len(inline(data)) <= MAX_INLINE_CHARS
