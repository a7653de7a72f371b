"""Turns the bytes of a user's text file into text."""

from __future__ import annotations

import codecs
from contextlib import suppress
from typing import Final

_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


def has_byte_order_mark(data: bytes) -> bool:
    return any(data.startswith(mark) for mark, _ in _MARKS)


def decoded(data: bytes, fallback: str = "utf-8", errors: str = "strict") -> str:
    """Follow a byte order mark, else take UTF-8, else `fallback`. Raises UnicodeDecodeError."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return data.decode(encoding, errors)
    with suppress(UnicodeDecodeError):
        if "\x00" not in (text := data.decode()):  # UTF-16 without a mark can be valid UTF-8
            return text
    return data.decode(fallback, errors)
