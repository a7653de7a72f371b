"""What the node has seen of the work on an item. It names commits, so it outlasts the checkout."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct, structs

from crewlet.agents.log_store import digest_of
from crewlet.agents.workspaces.repository import SUBJECT_CHARS, Commit, Repository
from crewlet.broker.coordination.store import CONVERSATIONS, Entry, Store, update_row
from crewlet.features.checks.machine.verdict import Finding, one_line
from crewlet.turns.contract.branch import Branch, FileChange, shown
from crewlet.turns.runs.publication import MAX_FILES

MAX_SEATS: Final = 5


class Work(Struct, frozen=True, kw_only=True):
    """One seat's branch for an item, after its last turn. The diff runs from `start` to `head`.

    `unpushed` describes what only the checkout has. `check` is the verdict on this head, if any.

    Only a reader gets the rest. `merges`: the seat's `workspace.merge` is on. `approved`: a
    yes waits for its merge. `mergeable`: a yes would merge it. `state`, `base`, `waits_for` and the
    agent's `answer` are those of its landing, and `pull_request` is a URL. `reason` says why
    the node merges it, or has done so.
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
    mergeable: bool = False
    state: str = ""
    base: str = ""
    waits_for: str = ""
    pull_request: str = ""
    answer: str = ""
    reason: str = ""

    def is_newer_than(self, known: Work | None) -> bool:
        """Whether a node of 078e6b54, which writes no `state`, has recorded something else."""
        if self.state:
            return False
        return known is None or (known.head, known.verdict) != (self.head, self.verdict)

    @property
    def verdict(self) -> str:
        return "" if self.check is None else self.check.verdict

    @property
    def is_unmerged(self) -> bool:
        return bool(self.unpushed) or (bool(self.files) and self.verdict != "merged")


async def work_on(branch: Branch, handle: str, repository: Repository) -> Work:
    """Raises GitFailed."""
    work = Work(seat=handle, branch=branch.name, head=branch.head, unpushed=branch.unpushed_and_why)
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


async def read_work(store: Store, key: str) -> list[Work]:
    """Read the item's `=work` row, which is all that 078e6b54 knows. Raises StoreUnavailable."""
    return _decoded(await store.get(CONVERSATIONS, _row_of(key)))


async def save_work(store: Store, key: str, work: Work) -> None:
    """Raises StoreUnavailable."""

    def change(entry: Entry | None) -> tuple[list[Work], bool]:
        own = [work] if work.files or work.unpushed or work.check else []
        others = (
            one for one in _decoded(entry) if one.seat != work.seat and one.branch != work.branch
        )
        rows = [*own, *others][:MAX_SEATS]
        return rows, bool(rows or entry)  # an equal row is written too, which renews its age

    await update_row(store, CONVERSATIONS, _row_of(key), change, tries=5, what=f"the work on {key}")


def _decoded(entry: Entry | None) -> list[Work]:
    return [] if entry is None else msgspec.json.decode(entry.value, type=list[Work])


def _row_of(key: str) -> str:
    """The other keys of this bucket start with a handle, which has no `=`."""
    return f"=work.{digest_of(key.encode())}"
