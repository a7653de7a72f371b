"""Strips the `<think>...</think>` block from the start of a model's answer, also as it streams.

Some chat templates put `<think>` into the prompt, so the model's text has only the closing tag:
"Let me see.</think>Yes." But an answer may also just mention that tag: "Remove the </think> tag."
The text around the tag tells the two apart. No I/O.
"""

import re
from typing import Final

OPEN: Final = "<think>"
CLOSE: Final = "</think>"

LOOK_AHEAD: Final = 2
"""How many characters after a closing tag are needed to judge it."""

MAX_MENTIONS: Final = 20
"""After this many mere mentions of the tag, no later one ends the thinking.

That bounds the work, because judging a tag searches all text before it.
"""

_FENCE: Final = re.compile(r"^[ \t]*(?:```|~~~)", re.MULTILINE)
_PAIRS: Final = ("''", "()", "[]", "**", "\u201c\u201d", "\u2018\u2019")
_SENTENCE_END: Final = re.compile(r"[.!?\u3002]\s+\Z")
_SENTENCE_GOES_ON: Final = re.compile(r" [a-z]|[.,;:](?!\S)")
_ANSWER_BEGINS: Final = re.compile(r"\w|\n\n")
_UNSPACED_SCRIPT: Final = re.compile(r"[\u3040-\u30ff\u4e00-\u9fff]")


def without_thinking(text: str) -> str:
    """Return a complete answer without its leading thinking, or unchanged if it has none."""
    thinking = ThinkingFilter()
    rest = thinking.feed(text, is_last=True)
    return rest.lstrip() if thinking.has_closed else rest


class ThinkingFilter:
    """Filters one streamed answer. Call `feed` with each piece.

    - `is_expected`: the model is known to think first, so nothing is shown before the closing tag.
    - `has_closed`: the thinking has ended.
    - `was_untagged`: the last piece had a closing tag without an opening one. So all text before it
      was thinking, including any that `feed` has already returned.
    """

    def __init__(self, *, is_expected: bool = False) -> None:
        self.is_expected = is_expected
        self.has_closed = False
        self.was_untagged = False
        self._read: list[str] = []  # the text that is known to have no end of thinking
        self._held_back = ""  # the text after it, which may be or begin a closing tag
        self._is_tagged: bool | None = None  # whether it began with `<think>`; None until known
        self._mentions = 0

    def feed(self, piece: str, *, is_last: bool = False) -> str:
        """Take the answer's next piece, and return the text that may be shown now."""
        self.was_untagged = False
        if self.has_closed:
            return piece
        self._held_back += piece
        if self._is_tagged is None:
            start = self._held_back.lstrip()
            if OPEN.startswith(start) and start != OPEN and not is_last:
                return ""
            self._is_tagged = start.startswith(OPEN)
        first = len(self._read)
        if self._find_end(is_last):
            self.has_closed = True
            self.was_untagged = not self._is_tagged
            return self._held_back
        return "" if self._is_tagged or self.is_expected else "".join(self._read[first:])

    def _find_end(self, is_last: bool) -> bool:
        """Return whether `_held_back` has the tag that ends the thinking.

        If so, `_held_back` is left with the text after the tag. If not, it keeps only what needs
        more input to judge, and the rest moves to `_read`.
        """
        while self._mentions < MAX_MENTIONS and (at := self._held_back.find(CLOSE)) >= 0:
            self._pass(at)
            after = self._held_back[len(CLOSE) : len(CLOSE) + LOOK_AHEAD]
            if not (self._is_tagged or is_last or len(after) == LOOK_AHEAD):
                return False
            if self._is_tagged or _ends_thinking("".join(self._read), after):
                self._held_back = self._held_back[len(CLOSE) :]
                return True
            self._mentions += 1
            self._pass(len(CLOSE))
        at = self._held_back.rfind("<")
        may_begin_tag = at >= 0 and not is_last and CLOSE.startswith(self._held_back[at:])
        self._pass(at if may_begin_tag else len(self._held_back))
        return False

    def _pass(self, length: int) -> None:
        """Move the first `length` characters from `_held_back` to `_read`."""
        self._read.append(self._held_back[:length])
        self._held_back = self._held_back[length:]


def _ends_thinking(before: str, after: str) -> bool:
    """Whether a closing tag without an opening one ends the thinking, or is only mentioned.

    `before` is all text before the tag, and `after` the next LOOK_AHEAD characters.
    """
    line = before.rpartition("\n")[2]
    if OPEN in before or _is_quoted(before, line, after):
        return False
    if not line.strip() or _SENTENCE_END.search(line):  # it begins a line, or follows a sentence
        return not _SENTENCE_GOES_ON.match(after)
    if line[-1].isspace():  # "the </think> tag" is a mention, but not "so </think>Yes"
        return bool(_ANSWER_BEGINS.match(after)) and any(map(str.isalnum, line))
    # A tag right after a word ends the thinking, except within Chinese or Japanese text, where a
    # mention has no spaces around it either.
    return not (_UNSPACED_SCRIPT.match(line[-1]) and _UNSPACED_SCRIPT.match(after))


def _is_quoted(before: str, line: str, after: str) -> bool:
    """Whether the tag is in a block of code, in quotation marks, or between brackets."""
    is_in_block = len(_FENCE.findall(before)) % 2 == 1 or line in ("    ", "\t")
    is_in_span = any(line.count(mark) % 2 for mark in '`"')
    return is_in_block or is_in_span or line[-1:] + after[:1] in _PAIRS
