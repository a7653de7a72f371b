"""Notices that a person has merged an agent's waiting branch with git, also by a squash.

Otherwise the node would go on asking about work that the base already has. With a pull request, the
forge reports the merge itself.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from crewlet.agents.workspaces.branches.merged import MergedWork
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import PAUSED, Landing
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.framework.feature import Host
from crewlet.turns.contract.branch import MergeRecord

if TYPE_CHECKING:
    from crewlet.features.landing.checks.merging.controller import LandingController

_WAITING: Final = ("waiting", "declined", "reviewing")


class MergesByHand:
    """Watches one seat's waiting branches.

    `_compared` has the pairs of head and base that were found unmerged, so that they are not
    compared again.
    """

    def __init__(self, controller: LandingController) -> None:
        self._controller = controller
        self._compared: set[tuple[str, str]] = set()

    async def record_merges(self) -> None:
        """Record each waiting branch that its base now contains as merged.

        One fetch serves all branches of the seat. Raises as `LandingController` and `Repository`.
        """
        controller = self._controller
        landings = list(filter(self._waits, controller.landings.values()))
        spec = controller.host.company().workspaces.get(controller.seat)
        workspaces = controller.host.workspaces()
        if not landings or spec is None or workspaces is None:
            return
        repository = await workspaces.repository(spec)
        refs = await repository.fetch(
            *{name for landing in landings for name in (landing.base, landing.branch)}
        )
        compared = set()
        for landing in landings:
            base = refs.get(HEADS + landing.base, "")
            is_new = (landing.head, base) not in self._compared
            if is_new and (merged := await _merged_verdict(repository, landing, base)):
                tip = refs.get(HEADS + landing.branch, landing.head)
                if tip != landing.head and not await repository.contains(base, tip):
                    merged = merged.with_sentence(sentences.came_late(tip, landing.branch))
                await self._record(landing, merged)
            else:
                compared.add((landing.head, base))
        self._compared = compared

    def _waits(self, landing: Landing) -> bool:
        """Whether the branch waits for a decision or the end of a pause, and no turn works on it.

        With any other hold, the agent still has something to read, so its item must not be closed.
        """
        turns = self._controller.host.turns.all_of(landing.seat)
        if landing.has_pull or any(
            turn.conversation == landing.last_turn.conversation for turn in turns
        ):
            return False
        return landing.state in _WAITING or (
            landing.hold is not None and landing.hold.code == PAUSED
        )

    async def _record(self, landing: Landing, merged: CheckResult) -> None:
        """Store the merge, unless the landing has changed since it was read."""
        async with self._controller.locked(landing) as apply:
            if self._controller.landings.get(landing.id) == landing:
                await apply(inputs.Merged(merged, in_turn=False))


async def is_merged_or_deleted(host: Host, landing: Landing) -> bool:
    """Ask the repository whether the branch was merged or deleted. False if it does not answer."""
    spec = host.company().workspaces.get(landing.seat)
    workspaces = host.workspaces()
    if spec is None or workspaces is None or not is_same_repo(host, spec.repo, landing.repo):
        return False
    with suppress(GitFailed):
        repository = await workspaces.repository(spec)
        refs = await repository.fetch(landing.base, landing.branch)
        if HEADS + landing.branch not in refs:
            return True
        base = refs.get(HEADS + landing.base, "")
        return await _merged_verdict(repository, landing, base) is not None
    return False


async def _merged_verdict(
    repository: Repository, landing: Landing, base: str
) -> CheckResult | None:
    """Return the verdict `merged` if the commit `base` has the work, merged or squashed."""
    if landing.check is None or base in ("", landing.check.base):
        return None
    with suppress(GitFailed):
        if await repository.contains(base, landing.head):
            return landing.check.merged(landing.base, await repository.merge_of(base, landing.head))
    return await squashed(repository, landing, base)


async def squashed(repository: Repository, landing: Landing, base: str) -> CheckResult | None:
    """Return the verdict `merged` if `base` has the work in other commits, as after a squash."""
    if landing.check is None or base == landing.check.base:
        return None
    work = MergedWork(repository.clone.path, MergeRecord(landing.head, ""), base)
    # `outdates` is true if the base lacks the branch's own commits, as after a squash or a rebase.
    if not await work.outdates(landing.head) or not await work.is_on_base():
        return None
    return replace(
        landing.check.merged(landing.base, ""), base=base, text=sentences.merged_elsewhere(landing)
    )
