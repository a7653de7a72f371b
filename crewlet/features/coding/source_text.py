"""A file's text in its own encoding and line ends, and a replacement that keeps both. No I/O."""

from __future__ import annotations

import codecs
import re
from contextlib import suppress
from difflib import SequenceMatcher
from typing import Final

from msgspec import Struct

UTF_8: Final = "UTF-8"
WESTERN: Final = "Windows-1252"

_MARKS: Final = {
    codecs.BOM_UTF32_LE: "UTF-32-LE",
    codecs.BOM_UTF32_BE: "UTF-32-BE",
    codecs.BOM_UTF8: UTF_8,
    codecs.BOM_UTF16_LE: "UTF-16-LE",
    codecs.BOM_UTF16_BE: "UTF-16-BE",
}
_NOT_WESTERN: Final = re.compile(rb"[\x80-\xff]{3}|[\xc2-\xdf][\x80-\xbf]")
"""Other scripts have long runs of such bytes, and damaged UTF-8 has valid pairs."""


class SourceText(Struct, frozen=True):
    """`mark` is the byte order mark. If `encoding` is empty, it is unknown: the bytes that are not
    UTF-8 are then surrogates in `text`, so that an edit keeps them."""

    text: str
    encoding: str = UTF_8
    mark: bytes = b""

    @classmethod
    def of(cls, data: bytes) -> SourceText | None:
        """Return None for a binary file."""
        for mark, encoding in _MARKS.items():
            if data.startswith(mark):
                with suppress(UnicodeDecodeError):
                    return cls(data.removeprefix(mark).decode(encoding), encoding, mark)
        if b"\0" in data[:8000]:
            return None
        with suppress(UnicodeDecodeError):
            return cls(data.decode())
        if not _NOT_WESTERN.search(data):
            with suppress(UnicodeDecodeError):
                return cls(data.decode(WESTERN), WESTERN)
        return cls(data.decode(errors="surrogateescape"), "")

    def with_lf(self, text: str) -> str:
        """Models read and write LF. A lone CR ends a line only in a file that has no LF."""
        text = text.replace("\r\n", "\n")
        return text if "\n" in self.text else text.replace("\r", "\n")

    def spans(self, old: str) -> list[tuple[int, int]]:
        """Return the first two places of `old`, whatever their line ends are."""
        line_end = r"(?:\r\n|(?<!\r)\n)" if "\n" in self.text else r"\r"
        pattern = re.compile(line_end.join(map(re.escape, self.with_lf(old).split("\n"))))
        first = pattern.search(self.text)
        second = first and pattern.search(self.text, first.start() + 1)
        return [found.span() for found in (first, second) if found]

    def replaced(self, start: int, end: int, new: str) -> bytes:
        """Return the file with `new` in that place. Raises UnicodeEncodeError."""
        new.encode(self.encoding or "ascii")
        line_end = self._line_end_at(start)
        before = _lines(self.text[start:end])
        wanted = _lines(self.with_lf(new))
        after = [line.replace("\n", line_end) for line in wanted]
        if len({line.endswith("\r\n") for line in before if line.endswith("\n")}) > 1:
            same = SequenceMatcher(None, [line.replace("\r\n", "\n") for line in before], wanted)
            for was, now, count in same.get_matching_blocks():  # these keep their own ends
                after[now : now + count] = before[was : was + count]
        text = self.text[:start] + "".join(after) + self.text[end:]
        return self.mark + text.encode(self.encoding or UTF_8, "surrogateescape")

    def _line_end_at(self, position: int) -> str:
        at = self.text.find("\n", position)
        if at < 0:
            at = self.text.rfind("\n")
        if at < 0:
            return "\r" if "\r" in self.text else "\n"
        return "\r\n" if self.text.endswith("\r", 0, at) else "\n"


def _lines(text: str) -> list[str]:
    """`splitlines` would also split at a form feed."""
    return re.findall(r"[^\n]*\n|[^\n]+", text)
