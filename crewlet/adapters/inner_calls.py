"""Keeps a note of the tool calls that a framework makes outside its messages.

A call in a subgraph, for example, is in none of the model's logged messages. If the turn is
interrupted and run again, the model is told of these calls, so that it does not repeat a write.
"""

from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.history import hint
from crewlet.agents.conversation.memory.log_state import EXPOSED, shortened
from crewlet.agents.conversation.rows import Note
from crewlet.agents.models.reply import Call
from crewlet.agents.prompt import as_data

NOTE: Final = "inner_calls"
MAX_CALLS: Final = 50
MAX_CHARS: Final = 300
"""The most characters that are kept of a call's arguments, and of its result."""

MADE: Final = "This turn was interrupted after it had made these calls. Do not repeat them:"
UNKNOWN: Final = "outcome unknown, it may have taken effect"


class _StoredNote(Struct, frozen=True):
    """`start` is the position of the turn in the log, because a note outlasts its turn."""

    start: int
    lines: list[str]
    omitted: int


class InnerCalls:
    """The inner calls of one attempt. Pass the same `key` to `begin` and `end` of a call."""

    def __init__(self, log: ConversationLog) -> None:
        self._log = log
        self._calls: dict[object, tuple[str, str]] = {}  # each call and its result, as text

    async def begin(self, key: object, call: Call) -> None:
        """Note a call with an unknown outcome, unless it is an open call of the log."""
        if self._log.state.open_call(call.id) is None:
            self._calls[key] = (f"{call.name} {shortened(call.arguments, MAX_CHARS)}", UNKNOWN)
            await self._save()

    async def end(self, key: object, result: str | None) -> None:
        """Note the call's result. With None, forget the call, because it was not made."""
        if key not in self._calls:
            return
        if result is None:
            del self._calls[key]
        else:
            self._calls[key] = (self._calls[key][0], shortened(result, MAX_CHARS))
        await self._save()

    async def tell(self) -> None:
        """Turn what an earlier run of this turn has noted into a message."""
        if not (note := self._log.note(NOTE)):
            return
        noted = msgspec.json.decode(note, type=_StoredNote)
        if noted.start == self._log.start and noted.lines:
            gap = [f"[{noted.omitted} earlier calls are not listed.]", self._log.writes_text()]
            text = "\n".join([*noted.lines, *(gap if noted.omitted else ())])
            await self._log.set_note(EXPOSED, "1")  # a result may hold a stranger's text
            await self._log.append(hint(f"{MADE}\n{as_data(text)}"), with_next=True)
        self._calls.clear()
        await self._log.set_note(NOTE, "")

    async def _save(self) -> None:
        lines = [f"- {call}: {result}" for call, result in list(self._calls.values())[-MAX_CALLS:]]
        lines = [line.encode(errors="replace").decode() for line in lines]
        noted = _StoredNote(self._log.start, lines, len(self._calls) - len(lines))
        await self._log.write(Note(key=NOTE, text=msgspec.json.encode(noted).decode()))
