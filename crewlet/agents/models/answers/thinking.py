"""Strips the `<think>...</think>` block from the start of a model's answer, also as it streams.

Some chat templates supply `<think>` themselves, so that the text has only the closing tag. But an
answer may also just mention that tag. The text around it tells the two apart. No I/O.
"""

from __future__ import annotations

import re
from typing import Final

OPEN: Final = "<think>"
CLOSE: Final = "</think>"

LOOK_AHEAD: Final = 2
"""So many characters after a tag decide about it."""

MAX_MENTIONS: Final = 20
"""A text with more is about the tag. Each costs a search through all before it."""

_FENCE: Final = re.compile(r"^[ \t]*(?:```|~~~)", re.MULTILINE)
_PAIRS: Final = ("''", "()", "[]", "**", "\u201c\u201d", "\u2018\u2019")
_SENTENCE_END: Final = re.compile(r"[.!?\u3002]\s+\Z")
_SENTENCE_GOES_ON: Final = re.compile(r" [a-z]|[.,;:](?!\S)")
_ANSWER_BEGINS: Final = re.compile(r"\w|\n\n")
_UNSPACED_SCRIPT: Final = re.compile(r"[\u3040-\u30ff\u4e00-\u9fff]")


def without_thinking(text: str) -> str:
    """Return a whole text as it is, unless it begins with thinking."""
    thinking = Thinking()
    rest = thinking.feed(text, is_last=True)
    return rest.lstrip() if thinking.has_closed else rest


class Thinking:
    """Reads one text in pieces. With `is_expected`, it shows nothing before the closing tag.

    `was_untagged` is set by the piece which shows that all before it was thinking."""

    def __init__(self, *, is_expected: bool = False) -> None:
        self.is_expected = is_expected
        self.has_closed = False
        self.was_untagged = False
        self._read: list[str] = []
        self._held = ""
        self._is_tagged: bool | None = None
        self._mentions = 0

    def feed(self, piece: str, *, is_last: bool = False) -> str:
        """Return the text that may be shown now."""
        self.was_untagged = False
        if self.has_closed:
            return piece
        self._held += piece
        if self._is_tagged is None:
            start = self._held.lstrip()
            if OPEN.startswith(start) and start != OPEN and not is_last:
                return ""
            self._is_tagged = start.startswith(OPEN)
        first = len(self._read)
        if self._find_end(is_last):
            self.has_closed = True
            self.was_untagged = not self._is_tagged
            return self._held
        return "" if self._is_tagged or self.is_expected else "".join(self._read[first:])

    def _find_end(self, is_last: bool) -> bool:
        """Move what is decided from `_held` to `_read`. True leaves what follows the thinking."""
        while self._mentions < MAX_MENTIONS and (at := self._held.find(CLOSE)) >= 0:
            self._pass(at)
            after = self._held[len(CLOSE) : len(CLOSE) + LOOK_AHEAD]
            if not (self._is_tagged or is_last or len(after) == LOOK_AHEAD):
                return False
            if self._is_tagged or _ends_thinking("".join(self._read), after):
                self._held = self._held[len(CLOSE) :]
                return True
            self._mentions += 1
            self._pass(len(CLOSE))
        at = self._held.rfind("<")
        may_begin_tag = at >= 0 and not is_last and CLOSE.startswith(self._held[at:])
        self._pass(at if may_begin_tag else len(self._held))
        return False

    def _pass(self, length: int) -> None:
        self._read.append(self._held[:length])
        self._held = self._held[length:]


def _ends_thinking(before: str, after: str) -> bool:
    """Judge a closing tag in a text that has not begun with the opening one."""
    line = before.rpartition("\n")[2]
    if OPEN in before or _is_quoted(before, line, after):
        return False
    if not line.strip() or _SENTENCE_END.search(line):
        return not _SENTENCE_GOES_ON.match(after)
    if line[-1].isspace():  # a word of a sentence, unless the answer follows as models write it
        return bool(_ANSWER_BEGINS.match(after)) and any(map(str.isalnum, line))
    return not (_UNSPACED_SCRIPT.match(line[-1]) and _UNSPACED_SCRIPT.match(after))


def _is_quoted(before: str, line: str, after: str) -> bool:
    is_in_block = len(_FENCE.findall(before)) % 2 == 1 or line in ("    ", "\t")
    is_in_span = any(line.count(mark) % 2 for mark in '`"')
    return is_in_block or is_in_span or line[-1:] + after[:1] in _PAIRS
