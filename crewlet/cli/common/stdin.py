"""Reads a text from standard input by the rule for files: it is UTF-8, or it is refused."""

import io
import sys
from collections.abc import Iterator

from crewlet.cli.common.exits import USAGE, Failed
from crewlet.common.text_files import NotText, decoded


def piped_text() -> str:
    return text_of(sys.stdin.buffer.read())


def piped_lines() -> Iterator[str]:
    """Yield each line as it arrives, whatever the locale and the line ends are."""
    if isinstance(sys.stdin, io.TextIOWrapper):
        sys.stdin.reconfigure(encoding="utf-8", errors="surrogateescape", newline=None)
    for line in sys.stdin:
        yield text_of(line.encode(errors="surrogateescape"))


def text_of(piped: bytes) -> str:
    try:
        return decoded(piped)
    except NotText as error:
        raise Failed(f"standard input: {error}", USAGE) from None
