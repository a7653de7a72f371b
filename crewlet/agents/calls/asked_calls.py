"""Remembers, in a conversation's log, which tool calls a person was asked to approve.

Such a call needs that person's answer even if the company file has since dropped its rule.
Otherwise an edit of the file would let a refused call through. The stored request cannot tell which
call it was: it may show a preview in place of the arguments, and it is kept for only a day.
"""

from typing import Final

import msgspec

from crewlet.agents.conversation.memory.conversation_log import ConversationLog

NOTE: Final = "asked_calls"
"""The name of the log's note. It maps a call's digest to WAITS, or to the turn that was refused."""

WAITS: Final = ""
"""Takes the place of a turn's id while no turn has got the person's answer."""

MAX_CALLS: Final = 100
"""The most calls that are noted. A cancelled task's call stays until newer ones push it out."""


class AskedCalls:
    """The noted calls, by digest, as one turn sees them. Methods raise the errors of the log."""

    def __init__(self, log: ConversationLog, turn_id: str) -> None:
        self._log = log
        self._turn_id = turn_id

    def has(self, digest: str) -> bool:
        return digest in self._current()

    async def asking(self, digest: str) -> None:
        """Note that a person is asked. Call it before storing the request, in case of a crash."""
        await self._save({digest: WAITS} | self._current())

    async def refused(self, digest: str) -> None:
        await self._save(self._current() | {digest: self._turn_id})

    async def approved(self, digest: str) -> None:
        await self._save({key: turn for key, turn in self._current().items() if key != digest})

    def _current(self) -> dict[str, str]:
        """Return the calls that wait, or were refused in this turn.

        A refusal counts only in its own turn: the same call in a later turn is a new call.
        """
        noted = msgspec.json.decode(self._log.note(NOTE) or "{}", type=dict[str, str])
        return {digest: turn for digest, turn in noted.items() if turn in (WAITS, self._turn_id)}

    async def _save(self, calls: dict[str, str]) -> None:
        """Store the first MAX_CALLS of `calls`, which has the newest first."""
        if calls != self._current():
            newest = dict(list(calls.items())[:MAX_CALLS])
            await self._log.set_note(NOTE, msgspec.json.encode(newest).decode())
