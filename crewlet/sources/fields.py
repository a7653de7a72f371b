"""Tolerant accessors for decoded JSON. A field of the wrong type counts as missing.

Vendors send null where they document an object, and numbers where they document text. No accessor
raises on any decoded JSON value.
"""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

type Payload = Mapping[str, Any]

MAX_ITEMS: Final = 100
"""Maximum number of entries read from a list. A payload may contain a million labels."""

MAX_TEXT: Final = 2000
"""Maximum length of a short text, such as a name or URL. Bodies are never truncated."""

_MAX_NAME: Final = 255
_MAX_EPOCH_MS: Final = 10**14  # the year 5138
_NOTHING: Final[Payload] = {}


def at(payload: object, *path: str) -> Any:
    """Return the value at `path`, or None if a step is missing or not an object."""
    value: Any = payload
    for key in path:
        if not isinstance(value, dict):
            return None
        value = value.get(key)
    return value


def obj(payload: object, *path: str) -> Payload:
    """Return the object at `path`, or an empty one."""
    value = at(payload, *path)
    return value if isinstance(value, dict) else _NOTHING


def text(payload: object, *path: str) -> str:
    """Return the whole string at `path`, or ''."""
    return _text(payload, path)


def _text(value: object, path: tuple[str, ...]) -> str:
    """Return the string at `path`, or ''.

    It repeats the loop of `at` for speed: one webhook makes a hundred of these calls.
    """
    for key in path:
        if not isinstance(value, dict):
            return ""
        value = value.get(key)
    return value if isinstance(value, str) else ""


def short(payload: object, *path: str) -> str:
    """Return the first MAX_TEXT characters of the string at `path`."""
    return _text(payload, path)[:MAX_TEXT]


def name(payload: object, *path: str) -> str:
    """Return the string at `path` if it is printable, trimmed and at most 255 characters."""
    value = _text(payload, path)
    fits = len(value) <= _MAX_NAME and value.isprintable() and value.strip() == value
    return value if fits else ""


def number(payload: object, *path: str) -> int | None:
    """Return the positive integer at `path` if it is below 2**53, so exact in any JSON reader."""
    value = at(payload, *path)
    if isinstance(value, bool) or not isinstance(value, int):
        return None
    return value if 0 < value < 2**53 else None


def flag(payload: object, *path: str) -> bool | None:
    """Return the boolean at `path`, or None."""
    value = at(payload, *path)
    return value if isinstance(value, bool) else None


def items(payload: object, *path: str) -> list[Any]:
    """Return the first MAX_ITEMS entries of the list at `path`."""
    value = at(payload, *path)
    return value[:MAX_ITEMS] if isinstance(value, list) else []


def names(payload: object, path: Iterable[str], key: str) -> list[str]:
    """Return the name under `key` of each object in the list at `path`."""
    return [found for entry in items(payload, *path) if (found := name(entry, key))]


def moment(payload: object, *path: str) -> str:
    """Return the RFC 3339 time at `path` unchanged, or '' if it is not valid."""
    value = _text(payload, path)[:MAX_TEXT]
    if not value:
        return ""
    try:
        msgspec.convert(value, datetime)
    except msgspec.MsgspecError:
        return ""
    return value


def epoch_ms(payload: object, *path: str) -> str:
    """Convert the milliseconds since 1970 at `path` to RFC 3339, or return ''."""
    value = number(payload, *path)
    if value is None or value >= _MAX_EPOCH_MS:
        return ""
    stamp = datetime.fromtimestamp(value // 1000, UTC)
    return f"{stamp:%Y-%m-%dT%H:%M:%S}.{value % 1000:03}Z"


def first(values: Iterable[str]) -> str:
    """Return the first non-empty value, or ''."""
    return next((value for value in values if value), "")


def stated(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the entries whose value is not None, '' or []."""
    return {key: value for key, value in values.items() if value not in (None, "", [])}
