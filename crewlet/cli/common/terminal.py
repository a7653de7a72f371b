"""Detects a terminal, and escapes and measures untrusted text for display."""

import re
from collections.abc import Mapping
from typing import Final, TextIO

_SHORT: Final = {"\n": "\\n", "\r": "\\r", "\t": "\\t"}

# Control characters and bidirectional marks. A webhook's sender must not be able to recolour,
# overwrite or reverse a line of output.
_UNSAFE: Final = re.compile(
    r"[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]"
)

# The same in UTF-8, without those below U+0020, which JSON escapes itself.
_UNSAFE_IN_JSON: Final = re.compile(
    rb"\x7f|\xc2[\x80-\x9f]|\xd8\x9c|\xe2\x80[\x8e\x8f\xa8-\xae]|\xe2\x81[\xa6-\xa9]"
)


def is_rich(stream: TextIO, environment: Mapping[str, str]) -> bool:
    """Whether the stream is a terminal, TERM is not dumb and NO_COLOR (no-color.org) is unset."""
    if environment.get("NO_COLOR") or environment.get("TERM", "") in ("", "dumb"):
        return False
    return stream.isatty()


def visible(text: str) -> str:
    """Escape line breaks and all other characters that would control a terminal."""
    return _UNSAFE.sub(_escaped, text)


def visible_lines(text: str) -> str:
    """Like `visible`, but keep line breaks and tabs."""
    return _UNSAFE.sub(lambda match: match[0] if match[0] in "\n\t" else _escaped(match), text)


def visible_json(document: bytes) -> bytes:
    """Write the unsafe characters that JSON allows in strings as `\\uXXXX`. Values stay equal."""
    if document.isascii() and b"\x7f" not in document:
        return document
    return _UNSAFE_IN_JSON.sub(lambda match: b"\\u%04x" % ord(match[0].decode()), document)


def width(text: str) -> int:
    """Return the number of columns that the text takes on a terminal."""
    if text.isascii():  # most commands then need not import rich
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)


def _escaped(match: re.Match[str]) -> str:
    character = match[0]
    if character in _SHORT:
        return _SHORT[character]
    code = ord(character)
    return f"\\x{code:02x}" if code < 0x100 else f"\\u{code:04x}"
