"""Stores each erasure's progress, and the ids of what belongs to its conversation.

Each id, of a message, a turn, a log and so on, is a `Part`. They are stored page by page, apart
from the erasure's own row. None of these rows has a text of the conversation.
"""

from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from functools import partial
from itertools import batched
from typing import Final, Literal

from msgspec import Struct, structs

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.queue.decode import CHAT
from crewlet.common.task_status import Erasure, Kept
from crewlet.events.ids import new_token, tasks_among
from crewlet.storage.event_store.scope import Part, Scope

PAGE: Final = 2000
"""The most parts in one page. A larger write could delay the renewal of the node's leases."""


class Progress(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The stored state of one erasure.

    - `at` and `by` are the time and the caller of the latest request for it.
    - `stage` is `running` until the broker is clean, then `waiting` until each node's files are.
    - `leader` is the node that searches for the parts, and erases what the broker has.
    - `pages` are the names of the pages with the parts that were found so far.
    - `earlier` are the pages of an earlier call, whose parts the broker no longer has. Only the
      nodes' files still need them: in the broker, their ids may belong to other tasks by now.
    - `quiet` are the nodes that have read all `pages`, and have stopped all work on their parts.
    - `held` are the seats that have lessons from the conversation, or a log of another
      conversation that must be rewritten, as when it has a copy of such a lesson.
    - `erasing` says that the leader deletes from the broker, or is about to.
    - `pending` are the nodes that have yet to erase their own files.
    - `searched` counts the broker's events that were read.
    - `events` counts the events in the nodes' files whose text was removed.
    - `kept` lists what the erasure leaves, such as a published page.
    - `is_partial` says that it also leaves rows that may be the conversation's.
    """

    id: str
    handle: str
    conversation: str
    at: datetime
    by: str = ""
    leader: str = ""
    stage: Literal["running", "waiting", "done"] = "running"
    pages: tuple[str, ...] = ()
    earlier: tuple[str, ...] = ()
    quiet: tuple[str, ...] = ()
    held: tuple[str, ...] = ()
    erasing: bool = False
    pending: tuple[str, ...] = ()
    searched: int = 0
    tasks: int = 0
    turns: int = 0
    questions: int = 0
    events: int = 0
    kept: tuple[Kept, ...] = ()
    is_partial: bool = False

    @property
    def key(self) -> str:
        return key_of(self.handle, self.conversation)

    @property
    def title(self) -> str:
        return f"the erasure of {self.conversation.removeprefix(CHAT)}"

    def empty_scope(self) -> Scope:
        """Return a scope that has the conversation's name, and none of its parts."""
        return Scope(self.handle, self.conversation, self.at)

    def counting(self, scope: Scope) -> Progress:
        """Return the row with the scope's numbers of tasks, turns and questions."""
        tasks = tasks_among(scope.messages)
        return structs.replace(
            self, tasks=len(tasks), turns=len(scope.turns), questions=len(scope.questions)
        )

    def with_kept(self, kept: Collection[Kept]) -> Progress:
        return structs.replace(self, kept=tuple(dict.fromkeys((*self.kept, *kept))))

    def asked_again(self, at: datetime) -> Progress:
        """Return the row set back to `running`. After `waiting`, its pages become `earlier`."""
        row = structs.replace(self, at=at, stage="running", quiet=(), pending=())
        return (
            row if self.stage == "running" else structs.replace(row, pages=(), earlier=self.pages)
        )

    def waiting_for(self, nodes: tuple[str, ...]) -> Progress:
        """Return the row at the stage `waiting`, in which these nodes must erase their files."""
        pages = self.earlier + self.pages
        return structs.replace(
            self, stage="waiting", pending=nodes, pages=pages, earlier=(), erasing=False
        )

    def applied_by(self, node: str) -> Progress:
        """Return the row after this node has erased its files. After the last node, it is done."""
        pending = tuple(one for one in self.pending if one != node)
        return structs.replace(self, pending=pending, stage="waiting" if pending else "done")

    def result(self, alive: Collection[str]) -> Erasure:
        """Return what the caller is told. `alive` are the nodes that run now.

        The state is `running` while one of those has work left, and `waiting` if only nodes that
        are off do.
        """
        if self.stage == "running":
            pending = tuple(node for node in alive if node not in self.quiet)
        else:
            pending = self.pending
        is_running = self.stage == "running" or not set(pending).isdisjoint(alive)
        is_partial = self.is_partial and self.stage == "done"
        return Erasure(
            id=self.id,
            handle=self.handle,
            conversation=self.conversation,
            state="running" if is_running else "partial" if is_partial else self.stage,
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
"""The same rows, expiring after a day. A finished erasure stays so long for a waiting caller."""


def key_of(handle: str, conversation: str) -> str:
    return digest_of(f"{handle}/{conversation}".encode())


class ErasureStore:
    """Reads and writes the rows and pages. After StoreUnavailable, a call may be repeated."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def scope_of(self, row: Progress) -> Scope:
        pages = [await PARTS.get(self._store, f"{row.id}.{page}") for page in row.pages]
        parts = (part for page in pages for part in page or ())
        return Scope(row.handle, row.conversation, row.at, parts)

    async def store_parts(self, id: str, parts: Collection[Part]) -> tuple[str, ...]:
        """Store the parts in new pages, and return the pages' names.

        The caller must add those to the erasure's row. Until then no reader finds them.
        """
        pages = {new_token()[:12]: list(one) for one in batched(sorted(parts), PAGE, strict=False)}
        for name, page in pages.items():
            await PARTS.put(self._store, f"{id}.{name}", page, check=False)
        return tuple(pages)

    async def change(self, expected: Progress, change: Callable[[Progress], Progress]) -> bool:
        """Change the row, and return whether it was written.

        Nothing is written if its leader, stage or pages have changed since `expected` was read.
        """

        def checked(row: Progress | None) -> Progress | None:
            return change(row) if row and _version(row) == _version(expected) else None

        return (await ROWS.change(self._store, expected.key, checked, None)).written

    async def lock(self, own_rows: Sequence[Progress]) -> set[str]:
        """Mark one leader's erasures as `erasing`, and return the keys of those that may go ahead.

        An erasure with `held` seats rewrites other conversations' logs. No other leader may erase
        meanwhile, or the rewrite could bring back a log that was just deleted. Each leader marks
        its rows before it looks for other leaders, so at least one sees the other. If both do, the
        leader with the higher node id removes its marks.
        """
        leader = own_rows[0].leader
        rewrites = any(one.held for one in own_rows)

        async def erasing() -> tuple[dict[str, Progress], set[str]]:
            """Return the `erasing` rows by key, and the leaders that must not overlap with us."""
            rows = [one.value for one in await ROWS.readable(self._store) if one.value.erasing]
            rivals = {one.leader for one in rows if one.held or rewrites} - {leader}
            return {one.key: one for one in rows}, rivals

        if not (await erasing())[1]:
            for row in (one for one in own_rows if not one.erasing):
                await self.change(row, partial(structs.replace, erasing=True))
        stored, rivals = await erasing()
        marked = [(one, stored[one.key]) for one in own_rows if one.key in stored]
        if rivals:
            for row, _ in marked if min(rivals) < leader else ():
                await self.change(row, partial(structs.replace, erasing=False))
            return set()
        # A node that has restarted may be at work again, and has then left `quiet`.
        return {
            row.key
            for row, now in marked
            if _version(now) == _version(row) and set(row.quiet) <= set(now.quiet)
        }

    async def tidy(self, expected: Progress) -> None:
        """Delete the parts of an erasure that is done, and let its row expire."""
        row = await ROWS.read(self._store, expected.key)
        if row is not None and row.value == expected and expected.pages:
            for page in await PARTS.readable(self._store, f"{expected.id}."):
                await PARTS.discard(self._store, page.key, page.revision)
            ended = structs.replace(expected, pages=())
            await _DONE.try_write(self._store, expected.key, ended, row.revision)


def _version(row: Progress) -> object:
    """Return the fields whose change makes a decision from an earlier read invalid."""
    return row.id, row.leader, row.stage, row.pages
