"""Stores each erasure, and the parts of its conversation that were found. Neither has a text."""

from __future__ import annotations

from collections.abc import Callable, Collection
from datetime import datetime
from itertools import batched
from typing import Final, Literal

from msgspec import Struct, structs

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.common.task_status import Erasure, Kept
from crewlet.events.ids import new_token, tasks_among
from crewlet.storage.event_store.scope import Part, Scope

PAGE: Final = 2000
"""The most parts in one row. Rows share a connection with the renewals of leases."""


class Progress(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How far the erasure `id` is. It was last asked for `at` that time, `by` that caller.

    The node `leader` finds its parts, and `pages` name the rows with these. The nodes in `quiet`
    have seen all pages, and do no work on them. Those in `pending` have yet to erase their own
    files. `searched` counts the broker's events that were read, and `events` those in the nodes'
    files that had a text."""

    id: str
    handle: str
    conversation: str
    at: datetime
    by: str = ""
    leader: str = ""
    stage: Literal["running", "waiting", "done"] = "running"
    pages: tuple[str, ...] = ()
    quiet: tuple[str, ...] = ()
    pending: tuple[str, ...] = ()
    searched: int = 0
    tasks: int = 0
    turns: int = 0
    questions: int = 0
    events: int = 0
    kept: tuple[Kept, ...] = ()

    @property
    def key(self) -> str:
        return key_of(self.handle, self.conversation)

    def empty_scope(self) -> Scope:
        return Scope(self.handle, self.conversation, self.at)

    def counting(self, scope: Scope) -> Progress:
        tasks = tasks_among(scope.messages)
        return structs.replace(
            self, tasks=len(tasks), turns=len(scope.turns), questions=len(scope.questions)
        )

    def with_kept(self, kept: Collection[Kept]) -> Progress:
        return structs.replace(self, kept=tuple(dict.fromkeys((*self.kept, *kept))))

    def applied_by(self, node: str) -> Progress:
        pending = tuple(one for one in self.pending if one != node)
        return structs.replace(self, pending=pending, stage="waiting" if pending else "done")

    def result(self, alive: Collection[str]) -> Erasure:
        """What the caller is told. It is `waiting` only for nodes that are off."""
        if self.stage == "running":
            pending = tuple(node for node in alive if node not in self.quiet)
        else:
            pending = self.pending
        is_running = self.stage == "running" or not set(pending).isdisjoint(alive)
        return Erasure(
            id=self.id,
            handle=self.handle,
            conversation=self.conversation,
            state="running" if is_running else self.stage,
            found=bool(self.tasks or self.turns or self.events or self.kept),
            tasks=self.tasks,
            turns=self.turns,
            questions=self.questions,
            kept=self.kept,
            pending=pending,
            searched=self.searched,
        )


ERASURES: Final = Bucket("erasures", log=OWNERSHIP)

ROWS: Final = StoreTable(
    ERASURES, "of.{digest}", Progress, until="each node has applied it", erasure="no_text"
)
PARTS: Final = StoreTable(
    ERASURES, "parts.{erasure}.{page}", list[Part], until=ROWS.until, erasure="no_text"
)

_DONE: Final = ROWS.aged(24 * 3600.0)
"""A caller may still wait for the result."""


def key_of(handle: str, conversation: str) -> str:
    return digest_of(f"{handle}/{conversation}".encode())


class ErasureStore:
    """Each method raises StoreUnavailable, and may then be repeated."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def scope_of(self, row: Progress) -> Scope:
        pages = [await PARTS.get(self._store, f"{row.id}.{page}") for page in row.pages]
        parts = (part for page in pages for part in page or ())
        return Scope(row.handle, row.conversation, row.at, parts)

    async def store_parts(self, id: str, parts: Collection[Part]) -> tuple[str, ...]:
        """Return the names of their pages, which count once the erasure's row has them."""
        pages = {new_token()[:12]: list(one) for one in batched(sorted(parts), PAGE, strict=False)}
        for name, page in pages.items():
            await PARTS.put(self._store, f"{id}.{name}", page, check=False)
        return tuple(pages)

    async def change(self, seen: Progress, change: Callable[[Progress], Progress]) -> bool:
        """Change the row, unless it has got another leader, stage or page since `seen`."""

        def checked(row: Progress | None) -> Progress | None:
            return change(row) if row and _version(row) == _version(seen) else None

        return (await ROWS.change(self._store, seen.key, checked, None)).written

    async def is_current(self, seen: Progress) -> bool:
        row = await ROWS.get(self._store, seen.key)
        return row is not None and _version(row) == _version(seen)

    async def tidy(self, seen: Progress) -> None:
        """Delete the parts of an erasure that is done, and let its row expire."""
        row = await ROWS.read(self._store, seen.key)
        if row is not None and row.value == seen and seen.pages:
            for page in await PARTS.readable(self._store, f"{seen.id}."):
                await PARTS.discard(self._store, page.key, page.revision)
            ended = structs.replace(seen, pages=())
            await _DONE.try_write(self._store, seen.key, ended, row.revision)


def _version(row: Progress) -> object:
    return row.id, row.leader, row.stage, row.pages
