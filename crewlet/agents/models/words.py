"""Decides which parts of a model's streamed answer go into the turn's draft.

The draft is the text that people can watch while a turn runs. It shows the text of a `reply` call
and the model's prose. It shows no thinking and no other tool call, even if the model writes those
as plain text.

If the turn serves an outsider, prose is shown only if the request has no tools, because prose may
be the model's note to itself before a call.
"""

import json
import re
from collections.abc import Collection
from typing import Final

from crewlet.agents.models.answers.markup import begins_call
from crewlet.agents.models.answers.streams import Listener
from crewlet.agents.models.answers.thinking import ThinkingFilter
from crewlet.agents.models.reply import REPLY_TOOL
from crewlet.turns.contract.turn import Turn
from crewlet.turns.messages.outsiders import serves_outsider

_OPENS_THINKING_ITSELF: Final = re.compile(r"\br1\b|qwq|think", re.IGNORECASE)
"""Models whose chat template opens the thinking tag, so that their answer begins as thinking."""

_TEXT_START: Final = re.compile(r'\s*\{\s*"text"\s*:\s*"')
_MAX_START: Final = 100
_WHOLE_CHARACTERS: Final = re.compile(r'(?:[^"\\]+|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*')
"""Matches the inside of a JSON string, up to its closing quote or an incomplete escape."""
_LONGEST_ESCAPE: Final = 6


class Audience:
    """The readers of one turn's draft.

    Several answers may stream at once. `speaker` is the one that began to write last, and only it
    may add to the draft.
    """

    def __init__(self, turn: Turn) -> None:
        self.turn = turn
        self.speaker: object = None


class Words(Listener):
    """Writes the words of one streamed answer into the draft. Its first word replaces the draft.

    `names` are the tools that the model loop offers. `untagged` is a shared set of the models that
    have closed a thinking block without opening it; this listener adds to it.
    """

    def __init__(
        self,
        audience: Audience,
        model: str,
        untagged: set[str],
        *,
        has_tools: bool,
        names: Collection[str] = (),
    ) -> None:
        self._audience = audience
        self._model = model
        self._untagged = untagged
        self._names = names
        self._shows_prose = not (has_tools and serves_outsider(audience.turn))
        thinks = model in untagged or bool(_OPENS_THINKING_ITSELF.search(model))
        self._thinking = ThinkingFilter(is_expected=thinks)
        self._prose = _Prose(names)
        self._has_text = False
        self._reply: _ReplyText | None = None
        self._has_spoken = False

    def text(self, piece: str) -> None:
        if not self._shows_prose:
            return
        self._has_text |= bool(piece)
        visible = self._thinking.feed(piece)
        if self._thinking.was_untagged:
            self._untagged.add(self._model)
            self._prose = _Prose(self._names)
            self._withdraw()
        self._write_to_draft(self._prose.feed(visible))

    def thought(self) -> None:
        if not self._has_text:  # the server sends the thinking apart from the text
            self._thinking.is_expected = False

    def arguments(self, call: object, name: str, piece: str) -> None:
        if name != REPLY_TOOL or name not in self._names:
            return
        if self._reply is None or self._reply.call is not call:
            self._reply = _ReplyText(call)
            self._shows_prose = False
            self._has_spoken = False
        self._write_to_draft(self._reply.feed(piece))

    def _write_to_draft(self, text: str) -> None:
        """Write to the draft. This answer's first text replaces it, and later text is added."""
        audience = self._audience
        if self._has_spoken:
            if text and audience.speaker is self:
                audience.turn.write(text)
        elif text := text.lstrip():
            self._has_spoken = True
            audience.speaker = self
            audience.turn.write(text, replace=True)

    def _withdraw(self) -> None:
        """Clear this answer's text from the draft, because it has turned out to be thinking."""
        if self._has_spoken and self._audience.speaker is self:
            self._audience.turn.write("", replace=True)
        self._has_spoken = False


class _Prose:
    """Passes a text on, up to a line that begins a call."""

    def __init__(self, names: Collection[str]) -> None:
        self._names = names
        self._held_back = ""  # text that is not shown yet, because it may be the start of a call
        self._is_at_line_start = True
        self._has_ended = False

    def feed(self, piece: str) -> str:
        if self._has_ended or not piece:
            return ""
        if not (self._is_at_line_start or "\n" in piece):
            return piece
        self._held_back += piece
        shown: list[str] = []
        while self._held_back and self._advance(shown):
            pass
        return "".join(shown)

    def _advance(self, shown: list[str]) -> bool:
        """Decide about the start of the held text. False if that needs more text."""
        if self._is_at_line_start:
            return self._judge_line(shown)
        line, end, self._held_back = self._held_back.partition("\n")
        shown.append(line + end)
        self._is_at_line_start = bool(end)
        return True

    def _judge_line(self, shown: list[str]) -> bool:
        """Check whether the held line begins a call. True if it does not, and so may be shown."""
        start = self._held_back.lstrip()
        shown.append(self._held_back.removesuffix(start))
        self._held_back = start
        is_call = begins_call(start, self._names)
        if is_call is None:
            return False
        self._has_ended = is_call
        self._is_at_line_start = False
        return not is_call


class _ReplyText:
    """Decodes the value of `text` from the JSON arguments of one call, as they arrive."""

    def __init__(self, call: object) -> None:
        self.call = call
        self._raw = ""  # what cannot be decoded yet: the start of the JSON, or half an escape
        self._is_in_text = False
        self._has_ended = False

    def feed(self, piece: str) -> str:
        """Take the next piece of the arguments, and return the new characters of `text`."""
        if self._has_ended:
            return ""
        raw = self._raw + piece
        if not self._is_in_text:
            if (start := _TEXT_START.match(raw)) is None:
                self._raw = raw
                self._has_ended = len(raw) > _MAX_START
                return ""
            self._is_in_text = True
            self._raw = ""
            raw = raw[start.end() :]
        if "\\" not in raw and '"' not in raw:
            return raw
        self._raw = _WHOLE_CHARACTERS.sub("", raw, count=1)
        self._has_ended = self._raw.startswith('"') or len(self._raw) >= _LONGEST_ESCAPE
        return str(json.loads(f'"{raw.removesuffix(self._raw)}"', strict=False))
