"""Turns the bytes of a user's text file into text."""

import codecs
from typing import Final

OR_NAME_IT: Final = "or name its encoding, as in `--encoding cp1252` or `--encoding utf-16`"
"""The further remedy of a command that has that option."""


class NotText(ValueError):
    """The message has the cause and the remedy. The caller adds the file's name.

    `line` and `column` count from 1, in bytes."""

    def __init__(self, message: str, data: bytes, offset: int) -> None:
        super().__init__(message)
        self.line = data.count(b"\n", 0, offset) + 1
        self.column = offset - data.rfind(b"\n", 0, offset)


def decoded(data: bytes, encoding: str = "UTF-8") -> str:
    """Return the text without its byte order mark. Raises NotText."""
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        cause = f"the file is not valid {encoding.upper()} (byte {error.start + 1})"
        if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
            cause += ", and has the mark of UTF-16"
        raise NotText(f"{cause}; save it as UTF-8", data, error.start) from None
    if "\0" in text:  # UTF-16 without a mark can be valid UTF-8
        cause = "the file has a NUL character, as binary files and UTF-16 do"
        raise NotText(f"{cause}; save it as UTF-8", data, data.find(0))
    return text.removeprefix("\ufeff")
