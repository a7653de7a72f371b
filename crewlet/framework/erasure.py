"""`Eraser`: how a feature removes what it has stored of a conversation that a person erases.

The `Scope` that each method gets has the conversation's name, and the ids of its messages, turns
and questions.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any

from msgspec import Struct

from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.common.task_status import Kept
from crewlet.storage.event_store.scope import Part, Scope
from crewlet.turns.context import log_of_event
from crewlet.turns.inquiries.rules import reply_id, request_id

type HasErased = Callable[[], Awaitable[bool]]
"""Says whether an erasure may have deleted anything since the function was made."""


def parts_of_question(channel: str, asker: str, colleague: str) -> list[Part]:
    """Return what belongs to a question: its channel, two messages, and the colleague's log."""
    request = request_id(channel)
    return [
        Part("question", colleague, channel),
        Part("open", colleague, request),
        Part("log", colleague, log_of_event(request)),
        Part("open", asker, reply_id(channel)),
    ]


class ByEvents(Struct, frozen=True):
    """Indexes a row that can be found only through the events with this `name`.

    Once the broker no longer has those events, every erasure reads the row.
    """

    name: str


class TableIndex[T](Struct, frozen=True):
    """Lets an erasure read only some rows of a table that grows with the node's history.

    The erasure gets each row for which `names_in` has returned a name that `names_of` returns for
    its scope. It also gets the unreadable rows, and may get others. `key_of` shortens the keys of
    rows that are read together.
    """

    purpose: str
    table: StoreTable[T]
    names_in: Callable[[Row[T]], Awaitable[Iterable[str | ByEvents]]]
    names_of: Callable[[Scope], Iterable[str]] = lambda scope: scope.names
    key_of: Callable[[str], str] = str

    @property
    def name(self) -> str:
        return f"{self.purpose}:{self.table.name}"

    def keys_in(self, scope: Scope) -> set[str]:
        """Return the keys that the last search found. Call it only in `find`, `kept` or `erase`."""
        return scope.rows[self.name]

    async def rows_of(self, store: Store, scope: Scope) -> list[Row[T]]:
        rows = [await self.table.read(store, key) for key in sorted(self.keys_in(scope))]
        return [row for row in rows if row is not None]


class Eraser:
    """Erases one feature's data. A subclass overrides only what it needs.

    After a crash, any method may be called again. `tables` are the tables that it deletes from or
    redacts. A test fails if a table declares `erasure="delete"` or `"redact"`, and no eraser lists
    it.
    """

    tables: tuple[StoreTable[Any], ...] = ()
    indexes: tuple[TableIndex[Any], ...] = ()

    async def find(self, scope: Scope) -> Iterable[Part]:
        """Return parts of the conversation that the broker's events may not name."""
        return ()

    async def find_together(self, scopes: Sequence[Scope]) -> Sequence[Iterable[Part]]:
        """`find` for each of several erasures. Override this one if they can share their reads."""
        return [await self.find(scope) for scope in scopes]

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        """Return what the conversation has left in the broker that an erasure does not remove."""
        return ()

    def stop_here(self, scope: Scope) -> bool:
        """Stop giving the conversation's data to the turns of other conversations on this node.

        Return whether each turn that was given some has ended. Each node calls this until it
        returns True, before `erase`.
        """
        return True

    async def erase(self, scope: Scope) -> None:
        """Remove the conversation's rows from the broker.

        One node calls this, once all nodes have stopped their work on the conversation.
        """

    async def erase_together(self, scopes: Sequence[Scope]) -> None:
        """`erase` for each of several erasures. Override this one if they can share writes."""
        for scope in scopes:
            await self.erase(scope)

    async def kept_here(self, scope: Scope) -> Iterable[Kept]:
        """Like `kept`, for this node's files."""
        return ()

    async def erase_here(self, scope: Scope) -> None:
        """Remove the conversation from this node's files and memory.

        Each node calls this, after `erase`.
        """
