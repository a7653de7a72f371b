"""What the node has seen of the work on an item. It names commits, so it outlasts the checkout."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import Struct, structs

from crewlet.agents.log_store import digest_of
from crewlet.agents.workspaces.branch import Branch, FileChange, shown
from crewlet.agents.workspaces.repository import SUBJECT_CHARS, Commit, Repository
from crewlet.broker.coordination.store import CONVERSATIONS, Entry, Store, update_row
from crewlet.features.checks.verdict import Finding, one_line
from crewlet.turns.runs.publication import MAX_FILES

MAX_SEATS: Final = 5


class Work(Struct, frozen=True, kw_only=True):
    """One seat's branch for an item, after its last turn. The diff runs from `start` to `head`.

    `unpushed` describes what only the checkout has. `check` is the verdict on this head, if any.
    Only a reader gets `merges`, which says that the seat's `workspace.merge` is on, and
    `approved`, which says that a person's yes waits for its turn.
    """

    seat: str
    branch: str
    start: str = ""
    head: str = ""
    commits: tuple[Commit, ...] = ()
    commit_count: int = 0
    files: tuple[FileChange, ...] = ()
    file_count: int = 0
    unpushed: str = ""
    check: Finding | None = None
    sent_back: int = 0
    merges: bool = False
    approved: bool = False

    @property
    def verdict(self) -> str:
        return "" if self.check is None else self.check.verdict

    @property
    def is_unmerged(self) -> bool:
        return bool(self.unpushed) or (bool(self.files) and self.verdict != "merged")


async def work_on(branch: Branch, handle: str, repository: Repository) -> Work:
    """Raises GitFailed."""
    work = Work(seat=handle, branch=branch.name, head=branch.head, unpushed=branch.unpushed)
    if not branch.files:
        return work
    commits, count = await repository.commits(branch.base, branch.head)
    return structs.replace(
        work,
        start=await repository.fork_point(branch.base, branch.head),
        commits=tuple(Commit(one.id, one_line(one.subject, SUBJECT_CHARS)) for one in commits),
        commit_count=count,
        files=tuple(structs.replace(one, path=shown(one.path)) for one in branch.files[:MAX_FILES]),
        file_count=len(branch.files),
    )


def with_work(known: Sequence[Work], new: Work) -> list[Work]:
    """Return an item's rows after a turn, the latest change first."""
    old = next((one for one in known if one.seat == new.seat), None)
    if old is not None and new.head in ("", old.head):
        # A branch that was merged or deleted no longer differs from the base. Its diff stays.
        judged = old if new.check is None or (old.files and new.verdict == "unchanged") else new
        sent_back = max(old.sent_back, new.sent_back)
        facts = {"unpushed": new.unpushed, "check": judged.check, "sent_back": sent_back}
        new = structs.replace(new if new.files else old, **facts)
    if new == old:
        return list(known)
    own = [new] if new.files or new.unpushed or new.check else []
    return [*own, *(one for one in known if one is not old)][:MAX_SEATS]


async def read_work(store: Store, key: str) -> list[Work]:
    """Raises StoreUnavailable."""
    return _decoded(await store.get(CONVERSATIONS, _row_of(key)))


async def save_work(store: Store, key: str, work: Work) -> None:
    """Raises StoreUnavailable."""

    def change(entry: Entry | None) -> tuple[list[Work], bool]:
        rows = with_work(_decoded(entry), work)
        return rows, bool(rows or entry)  # an equal row is written too, which renews its age

    await update_row(store, CONVERSATIONS, _row_of(key), change, tries=5, what=f"the work on {key}")


def _decoded(entry: Entry | None) -> list[Work]:
    return [] if entry is None else msgspec.json.decode(entry.value, type=list[Work])


def _row_of(key: str) -> str:
    """The other keys of this bucket start with a handle, which has no `=`."""
    return f"=work.{digest_of(key.encode())}"
