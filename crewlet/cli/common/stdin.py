"""Reads a text from standard input by the rule for files: it is UTF-8, or it is refused."""

from __future__ import annotations

import sys

from crewlet.cli.common.exits import USAGE, Failed
from crewlet.common.text_files import NotText, decoded


def piped_text() -> str:
    return text_of(sys.stdin.buffer.read())


def text_of(piped: bytes) -> str:
    try:
        return decoded(piped)
    except NotText as error:
        raise Failed(f"standard input: {error}", USAGE) from None
