"""Notices that a person has merged an agent's waiting branch with git, also by a squash.

Otherwise the node would go on asking about work that the base already has. With a pull request, the
forge reports the merge itself.
"""

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from crewlet.agents.workspaces.branches.merged import MergedWork
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.keeper import Keeper
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.row import PAUSED, Landing
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.features.landing.checks.repositories import is_same_repo
from crewlet.framework.feature import Host
from crewlet.turns.contract.branch import MergeRecord

_WAITING: Final = ("waiting", "declined", "reviewing")


class MergesByHand:
    """Watches one seat's waiting branches.

    `_compared` has the pairs of head and base that were found unmerged, so that they are not
    compared again.
    """

    def __init__(self, keeper: Keeper) -> None:
        self._keeper = keeper
        self._compared: set[tuple[str, str]] = set()

    async def look(self) -> None:
        """Record each waiting branch that its base now contains as merged.

        One fetch serves all branches of the seat. Raises as `Keeper` and `Repository`.
        """
        keeper = self._keeper
        rows = list(filter(self._waits, keeper.rows.values()))
        spec = keeper.host.company().workspaces.get(keeper.seat)
        workspaces = keeper.host.workspaces()
        if not rows or spec is None or workspaces is None:
            return
        repository = await workspaces.repository(spec)
        refs = await repository.fetch(*{name for row in rows for name in (row.base, row.branch)})
        compared = set()
        for row in rows:
            base = refs.get(HEADS + row.base, "")
            is_new = (row.head, base) not in self._compared
            if is_new and (merged := await _merged(repository, row, base)):
                tip = refs.get(HEADS + row.branch, row.head)
                if tip != row.head and not await repository.contains(base, tip):
                    merged = merged.adding(sentences.came_late(tip, row.branch))
                await self._record(row, merged)
            else:
                compared.add((row.head, base))
        self._compared = compared

    def _waits(self, row: Landing) -> bool:
        """Whether the branch waits for a decision or the end of a pause, and no turn works on it.

        Any other hold means news that the agent has yet to read, so its item must not be closed.
        """
        turns = self._keeper.host.turns.all_of(row.seat)
        if row.has_pull or any(turn.conversation == row.source.conversation for turn in turns):
            return False
        return row.state in _WAITING or (row.hold is not None and row.hold.code == PAUSED)

    async def _record(self, row: Landing, merged: Finding) -> None:
        """Store the merge, unless the row has changed since it was read."""
        async with self._keeper.alone(row) as apply:
            if self._keeper.rows.get(row.id) == row:
                await apply(inputs.Merged(merged, in_turn=False))


async def is_merged_or_deleted(host: Host, row: Landing) -> bool:
    """Ask the repository whether the branch was merged or deleted. False if it does not answer."""
    spec = host.company().workspaces.get(row.seat)
    workspaces = host.workspaces()
    if spec is None or workspaces is None or not is_same_repo(host, spec.repo, row.repo):
        return False
    with suppress(GitFailed):
        repository = await workspaces.repository(spec)
        refs = await repository.fetch(row.base, row.branch)
        if HEADS + row.branch not in refs:
            return True
        return await _merged(repository, row, refs.get(HEADS + row.base, "")) is not None
    return False


async def _merged(repository: Repository, row: Landing, base: str) -> Finding | None:
    """Return the verdict `merged` if the commit `base` has the work, merged or squashed."""
    if row.check is None or base in ("", row.check.base):
        return None
    with suppress(GitFailed):
        if await repository.contains(base, row.head):
            return row.check.merged(row.base, await repository.merge_of(base, row.head))
    return await squashed(repository, row, base)


async def squashed(repository: Repository, row: Landing, base: str) -> Finding | None:
    """Return the verdict `merged` if `base` has the work in other commits, as after a squash."""
    if row.check is None or base == row.check.base:
        return None
    work = MergedWork(repository.clone.path, MergeRecord(row.head, ""), base)
    if not await work.outdates(row.head) or not await work.is_on_base():
        return None
    return replace(row.check.merged(row.base, ""), base=base, text=sentences.merged_elsewhere(row))
