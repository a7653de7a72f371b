"""Prints a turn's text as it is written (the draft), and at the end the rest of its answer."""

from collections.abc import Mapping
from typing import Any

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.terminal import visible_lines


class DraftPrinter:
    """Only appends to the terminal: a draft that is replaced stays visible above the new one.

    `cursor` is the position in the task's stream up to which it has printed.
    """

    def __init__(self) -> None:
        self.cursor = ""
        self._printed: list[str] = []
        self._spaces = ""
        """The draft's trailing white space, which the answer may not have."""
        self._is_line_open = False

    def add(self, piece: Mapping[str, Any]) -> None:
        self.cursor = piece["cursor"]
        if piece["kind"] == "replace":
            self._begin_anew()
        text = self._spaces + piece["text"]
        words = text.rstrip()
        self._spaces = text[len(words) :]
        self._print(words)

    def finish(self, answer: str) -> None:
        """Print the rest of the answer, or all of it if the draft was not its start."""
        if not answer.startswith("".join(self._printed)):
            self._begin_anew()
        self._print(answer.removeprefix("".join(self._printed)).removesuffix("\n"))
        self._begin_anew()

    def end_line(self) -> None:
        """Call this before anything else is printed."""
        if self._is_line_open:
            sink.write_text("\n")
        self._is_line_open = False

    def _begin_anew(self) -> None:
        self.end_line()
        self._printed = []
        self._spaces = ""

    def _print(self, text: str) -> None:
        if text:
            self._printed.append(text)
            self._is_line_open = True
            sink.write_text(visible_lines(text))
