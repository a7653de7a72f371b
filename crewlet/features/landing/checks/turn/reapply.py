"""Puts an item's undone work back on its branch, when the item is open again.

The base still has the old commits, and their revert. So git would take them as merged, and the next
merge would bring only what the agent adds. A new commit makes the whole change again.
"""

from contextlib import suppress

from crewlet.agents.workspaces.branches.merged import MergedWork
from crewlet.agents.workspaces.checkout import Origin
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.repository import Repository
from crewlet.agents.workspaces.service import origin_of
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.git.reverting import applied, commit_as, merged, tree_of
from crewlet.features.landing.checks.git.runner import workspaces_of
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.merging.history import (
    Merge,
    change_of,
    merges_of,
    newest_first,
)
from crewlet.features.landing.checks.people.items import CLOSED
from crewlet.features.work.tracker.results import Detail, Undone
from crewlet.turns.contract.branch import listed, shown
from crewlet.turns.contract.turn import Turn, state_of


async def reapply(
    controller: LandingController, turn: Turn, spec: WorkspaceSpec, item: Detail
) -> None:
    """Tell the turn of its item's undo, and give the assignee of an open item that work again.

    The note for the agent goes into `state.taken_out`. Raises as `LandingController` and
    `Repository`.
    """
    if not item.undone:
        return
    state = state_of(turn)
    state.taken_out = sentences.was_undone(item.key, item.undone)
    found = await merges_of(controller.host, [Item(item.key, item.id)])
    undone = (one for one in found if one.commit in item.undone.merges)
    if not (
        merges := [x for x in undone if is_same_repo(controller.host, x.landing.repo, spec.repo)]
    ):
        return
    if item.state in CLOSED or item.assignee != controller.seat or not spec.merges:
        state.taken_out += f" {sentences.NOT_REAPPLIED}"  # a push would reopen a closed item
        return
    repository = await workspaces_of(turn).repository(spec)
    with suppress(inputs.Stale):  # another seat has the branch
        landing = await controller.of_branch(spec.repo, state.item_branch, item.key)
        author = origin_of(turn.seat, repository.url, landing.branch)
        note = await _Reapplier(controller, repository, landing, author).run(merges, item.undone)
        state.taken_out += f" {note}"


class _Reapplier:
    def __init__(
        self,
        controller: LandingController,
        repository: Repository,
        landing: Landing,
        author: Origin,
    ):
        self._controller = controller
        self._repository = repository
        self._landing = landing
        self._author = author

    async def run(self, merges: list[Merge], undone: Undone) -> str:
        """Push a commit that makes the undone changes again. Return a note for the agent.

        Nothing is pushed if the branch has new work on top of the revert, or if the base has the
        changes again.
        """
        repository, landing = self._repository, self._landing
        base_name = landing.base or merges[-1].landing.base
        refs = await repository.fetch(base_name, landing.branch)
        base, tip = refs.get(HEADS + base_name, ""), refs.get(HEADS + landing.branch, "")
        merges = (await newest_first(repository, base, merges))[::-1] if base else []
        changes = [span for one in merges if (span := await change_of(repository, one, base))]
        if not changes or len(changes) < len(merges):  # the commits of a merge are gone
            return sentences.NOT_REAPPLIED
        work = MergedWork(repository.clone.path, merges[-1].record, base)
        has_later_work = bool(tip and await work.later_commits(tip))
        has_undo = has_later_work and await repository.has(undone.commit)
        if has_undo and await repository.contains(tip, undone.commit):
            return sentences.REAPPLIED_BEFORE
        result = await applied(repository, base, changes)
        if result.tree == await tree_of(repository, base):
            return f"{base_name} has that change again."
        message = _message(merges)
        commit = head = await commit_as(repository, self._author, result.tree, [base], message)
        if has_later_work and not (head := await self._with_later_work(work, tip, commit)):
            return f"{sentences.NOT_REAPPLIED} {sentences.where_undone(changes)}"
        await self._controller.apply(landing, inputs.Reapplied(commit))
        await self._controller.check_fence()
        await repository.push(landing.branch, tip, head)
        return sentences.reapplied(commit, listed([shown(path) for path in result.conflicts]))

    async def _with_later_work(self, work: MergedWork, tip: str, commit: str) -> str:
        """Return a commit that has both `commit` and the branch's unmerged work, or ''."""
        if await work.outdates(tip):
            return await work.rebased(tip, commit)
        result = await merged(self._repository, tip, commit)
        if result.conflicts:
            return ""
        message = f"Merge {commit[:12]} into {self._landing.branch}"
        return await commit_as(self._repository, self._author, result.tree, [tip, commit], message)


def _message(merges: list[Merge]) -> str:
    """Return the commit's message. Its subject becomes the title of a pull request."""
    work = merges[-1].landing.work
    subject = work.commits[0].subject if work.commits else work.branch
    name = subject.removeprefix('Reapply "').removesuffix('"') if "Reapply" in subject else subject
    lines = (f"This reapplies commit {one.commit}." for one in merges)
    return "\n".join([f'Reapply "{name}"', "", *lines])
