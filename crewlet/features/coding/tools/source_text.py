"""Finds and replaces text in a file, and keeps its line ends and all other bytes. No I/O."""

import codecs
import re
from difflib import SequenceMatcher
from typing import Final

from msgspec import Struct

_ESCAPED_BYTE: Final = re.compile("[\udc80-\udcff]")


class SourceText(Struct, frozen=True):
    """A file's content as text. `bom` is its byte order mark, if it has one.

    Bytes that are not UTF-8 become surrogates in `text`, so that an edit writes them back
    unchanged.
    """

    text: str
    bom: bytes = b""

    @classmethod
    def of(cls, data: bytes) -> SourceText:
        bom = codecs.BOM_UTF8 if data.startswith(codecs.BOM_UTF8) else b""
        return cls(data.decode("utf-8-sig", "surrogateescape"), bom)

    @property
    def is_utf_8(self) -> bool:
        return not _ESCAPED_BYTE.search(self.text)

    def with_lf(self, text: str) -> str:
        """Return `text` with LF line ends, which is what models read and write.

        A lone CR counts as a line end only if this file has no LF at all.
        """
        text = text.replace("\r\n", "\n")
        return text if "\n" in self.text else text.replace("\r", "\n")

    def spans(self, old: str) -> list[tuple[int, int]]:
        """Return the start and end of the first two matches of `old`, with any kind of line end."""
        line_end = r"(?:\r\n|(?<!\r)\n)" if "\n" in self.text else r"\r"
        pattern = re.compile(line_end.join(map(re.escape, self.with_lf(old).split("\n"))))
        first = pattern.search(self.text)
        second = first and pattern.search(self.text, first.start() + 1)
        return [found.span() for found in (first, second) if found]

    def replaced(self, start: int, end: int, new: str) -> bytes:
        """Return the file's bytes with `new` in place of the span, in the file's own line ends.

        If the file is not UTF-8, `new` must be ASCII, or the file would have two encodings. Raises
        UnicodeEncodeError otherwise.
        """
        new.encode("utf-8" if self.is_utf_8 else "ascii")  # only to raise that error
        line_end = self._line_end_at(start)
        before = _lines(self.text[start:end])
        wanted = _lines(self.with_lf(new))
        after = [line.replace("\n", line_end) for line in wanted]
        if len({line.endswith("\r\n") for line in before if line.endswith("\n")}) > 1:
            same = SequenceMatcher(None, [line.replace("\r\n", "\n") for line in before], wanted)
            # The span has mixed line ends, so each unchanged line keeps its own.
            for was, now, count in same.get_matching_blocks():
                after[now : now + count] = before[was : was + count]
        text = self.text[:start] + "".join(after) + self.text[end:]
        return self.bom + text.encode("utf-8", "surrogateescape")

    def _line_end_at(self, position: int) -> str:
        """Return the line end of the line at `position`, or of the one before if it has none."""
        at = self.text.find("\n", position)
        if at < 0:
            at = self.text.rfind("\n")
        if at < 0:
            return "\r" if "\r" in self.text else "\n"
        return "\r\n" if self.text.endswith("\r", 0, at) else "\n"


def _lines(text: str) -> list[str]:
    """Split after each LF, and keep it. `splitlines` would also split at a form feed."""
    return re.findall(r"[^\n]*\n|[^\n]+", text)
