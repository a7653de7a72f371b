"""`Eraser`: how a part of the node removes what it has stored of a conversation."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from crewlet.broker.coordination.table import StoreTable
from crewlet.common.task_status import Kept
from crewlet.storage.event_store.scope import Part, Scope
from crewlet.turns.context import log_of_event
from crewlet.turns.inquiries.rules import reply_id, request_id


def parts_of_question(channel: str, asker: str, colleague: str) -> list[Part]:
    """The channel, its two messages, and the log of the colleague's turn."""
    request = request_id(channel)
    return [
        Part("question", colleague, channel),
        Part("open", colleague, request),
        Part("log", colleague, log_of_event(request)),
        Part("open", asker, reply_id(channel)),
    ]


class Eraser:
    """A subclass overrides what it needs. After a kill, any method may be called again.

    `tables` are those that it deletes from or redacts. A test fails for a table that declares such
    an `erasure` and has no eraser."""

    tables: tuple[StoreTable[Any], ...] = ()

    async def find(self, scope: Scope) -> Iterable[Part]:
        """Return parts of the conversation that the broker's events may not name."""
        return ()

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        """Return what the conversation has left in the broker that an erasure does not remove."""
        return ()

    async def erase(self, scope: Scope) -> None:
        """Remove its rows from the broker. One node calls this, while no node works on it."""

    async def kept_here(self, scope: Scope) -> Iterable[Kept]:
        """Like `kept`, for this node's files."""
        return ()

    async def erase_here(self, scope: Scope) -> None:
        """Remove it from this node's files and memory. Each node calls this, after `erase`."""
