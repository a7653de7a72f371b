"""Validates and converts scalar values: lines, texts, numbers and flags."""

import math
import re
import unicodedata
from typing import Final
from urllib.parse import urlsplit

from crewlet.company.key import Key

MAX_LINE: Final = 1000
NOTHING: Final = frozenset({"null", "Null", "NULL", "~"})
"""YAML's words for 'no value'. Unquoted, they are ambiguous and therefore refused."""

_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,18}")
_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,18}(\.[0-9]{1,18})?([eE][+-]?[0-9]{1,3})?")
_BIDI: Final = frozenset("\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069")
"""The invisible characters that change the direction of text, and so can disguise a value."""
_INVISIBLE: Final = frozenset({"Cc", "Cs", "Zl", "Zp"})


def line_fault(text: str) -> str:
    """Return why the text is not a valid single line, or '' if it is valid."""
    if not text:
        return "is empty"
    if "\n" in text or "\r" in text:
        return "has more than one line"
    if text != text.strip():
        edge = text[0] if text[0].isspace() else text[-1]
        odd = "" if edge == " " else f" (U+{ord(edge):04X})"
        return f"starts or ends with a space{odd}"
    if len(text) > MAX_LINE:
        return f"has {len(text)} characters, at most {MAX_LINE} are allowed"
    return _control_fault(text, "")


def text_fault(text: str) -> str:
    """Return why the text is not a valid multi-line text, or '' if it is valid."""
    return "is empty" if not text.strip() else _control_fault(text, "\n\t")


def _control_fault(text: str, allowed: str) -> str:
    for character in text:
        hidden = unicodedata.category(character) in _INVISIBLE or character in _BIDI
        if hidden and character not in allowed:
            return f"holds the control character U+{ord(character):04X}"
    return ""


def number(text: str, key: Key) -> float | None:
    """Parse a number. Return None if it is malformed or outside the key's bounds."""
    wanted = _INTEGER if key.shape == "integer" else _NUMBER
    if wanted.fullmatch(text) is None:
        return None
    value = int(text) if key.shape == "integer" else float(text)
    low = -math.inf if key.minimum is None else key.minimum
    high = math.inf if key.maximum is None else key.maximum
    return value if math.isfinite(value) and low <= value <= high else None


def bounds(key: Key) -> str:
    """Describe the key's range for a message: `a whole number from 1 to 100`."""
    noun = "a whole number" if key.shape == "integer" else "a number"
    low = "" if key.minimum is None else f" from {key.minimum:g}"
    high = "" if key.maximum is None else f" to {key.maximum:.10g}"
    return noun + low + high


def flag(text: str) -> bool | None:
    """Parse `true` or `false` in any case. Return None for any other text."""
    return {"true": True, "false": False}.get(text.lower())


def url_fault(url: str, example: str) -> str:
    """Return the error for a URL, or '' if the URL is valid."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        return "is not a valid URL"
    if parts.scheme not in ("http", "https") or not parts.hostname:
        return f"is not a valid URL; write it like {example}"
    if parts.username or parts.query or parts.fragment:
        return "must not contain a user name, a query or a fragment"
    return ""
