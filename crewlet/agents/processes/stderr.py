"""Splits a command's stderr into log lines, limited in length and number."""

import re
from collections import deque
from collections.abc import Callable
from typing import Final

MAX_LINE: Final = 2000
"""Maximum characters of one line; the rest is dropped."""

MAX_LINES: Final = 200
"""Maximum lines logged per turn; further lines are only counted."""

TAIL_LINES: Final = 100
"""How many of the last lines are kept, to find the error in."""

JAVA_NOISE: Final = re.compile(r"(?m)^Picked up JAVA_TOOL_OPTIONS: .*\n?")
"""Each start of Java repeats the options that the node has given it."""

_ERROR: Final = re.compile(
    r"[\w.$]*(Error|Exception)( \[\w+\])?(:|$)|Exception in thread |Caused by: |panic: "
    r"|thread .* panicked at |(?i:fatal|error):|\S+:\d+:in .*\(\w*Error\)$"
)
"""The start of a line that names an error, as Python, Java, Node, Go, Rust or Ruby prints it."""
_TRAILER: Final = re.compile(
    r"at .*(:\d+\)?|\))( \{)?$|\.\.\. \d+ more$|Node\.js v\d|\(Use `node |note: run with `RUST_"
    r"|[\^}\]]+$|from \S+:\d+:in "
)
"""What runtimes print after the error: stack frames, versions and hints."""

_BORDER: Final = " \t|│┃║"
"""Characters that indent a line or draw a box around a traceback."""
_WORD: Final = re.compile(r"[^\W\d_]")
"""Matches a letter. A line without one is decoration, such as a rule in an exception group."""


class LineSplitter:
    """Splits bytes into lines and calls `on_line` for the first MAX_LINES non-blank ones.

    `dropped` counts the further lines. `last` is the newest line, even if it was dropped. `tail`
    has the newest lines with their indentation.
    """

    def __init__(self, on_line: Callable[[str], None]) -> None:
        self._on_line = on_line
        self._partial = bytearray()
        self._passed = 0
        self.dropped = 0
        self.last = ""
        self.tail: deque[str] = deque(maxlen=TAIL_LINES)

    def feed(self, data: bytes) -> None:
        *whole, rest = data.split(b"\n")
        for piece in whole:
            self._extend(piece)
            self._flush()
        self._extend(rest)

    def end(self) -> None:
        """Flush the last, unterminated line at the end of the stream."""
        self._flush()

    def summary(self) -> str:
        """Return one line that says why the command failed.

        It has the last line that names an error and, if that is another one, the last line that is
        not part of a stack trace.
        """
        bare = (line.strip(_BORDER) for line in self.tail)
        lines = [line for line in bare if _WORD.search(line) and not _TRAILER.match(line)]
        if not lines:
            return self.last
        error = next((line for line in reversed(lines) if _ERROR.match(line)), lines[-1])
        return error if error == lines[-1] else f"{error[:300]} ... {lines[-1]}"

    def _extend(self, piece: bytes) -> None:
        room = 4 * MAX_LINE - len(self._partial)  # a character has at most four bytes
        if room > 0:
            self._partial += piece[:room]

    def _flush(self) -> None:
        indented = printable(self._partial.decode("utf-8", "replace").rstrip())[:MAX_LINE]
        line = indented.strip()
        self._partial.clear()
        if not line or JAVA_NOISE.match(line):
            return
        self.last = line
        self.tail.append(indented)
        if self._passed == MAX_LINES:
            self.dropped += 1
            return
        self._passed += 1
        self._on_line(line)


def printable(text: str) -> str:
    """Replace control characters, such as escapes and carriage returns, with U+FFFD."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() or c == "\t" else "\ufffd" for c in text)
