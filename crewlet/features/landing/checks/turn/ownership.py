"""Chooses the git branch for a turn on an item. A new assignee goes on with the same branch.

A branch's name alone does not prove that it is the item's, because a restored backup or another
company uses the same keys. So the stored landings decide.
"""

import asyncio
from datetime import datetime
from typing import Final

from crewlet.agents.conversation.log_store import digest_of
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.git.runner import workspaces_of
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.landing import Landing, new_landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.work.tracker.results import Detail
from crewlet.sources.native import TRACKER
from crewlet.turns.contract.turn import Turn

MAX_WAIT_FOR_FORMER_S: Final = 120.0
"""How long a new assignee waits for the former one's turn on this node, which may still push."""

POLL_S: Final = 0.2


class BranchChooser:
    """Chooses one turn's branch. Methods raise as those of `LandingController` and `Repository`."""

    def __init__(
        self, controller: LandingController, turn: Turn, spec: WorkspaceSpec, item: Detail
    ) -> None:
        self._controller = controller
        self._seat = controller.seat
        self._turn = turn
        self._spec = spec
        self._item = item
        self._conversation = f"{TRACKER}:{item.key}"
        self._workspaces = workspaces_of(turn)

    async def branch(self) -> str:
        """Return the name of the branch for this seat's work on the item.

        That is its own earlier branch, one that it takes over from a former assignee, or a new one.
        Only the assignee takes a branch over, so a colleague gets its own.
        """
        landings = await self._landings()
        if former := self._of_former_assignees(landings):
            await self._wait_for({landing.seat for landing in former})
            landings = await self._landings()
            former = await self._existing_in_git(self._of_former_assignees(landings))
        own = [landing for landing in landings if landing.seat == self._seat]
        if not own and not former:
            return await self._new_name()
        # Prefer a branch with unmerged work, and then one that an assignee has made.
        landing = max(
            [*own, *former], key=lambda landing: (landing.has_work, not landing.is_by_non_assignee)
        )
        if landing.seat != self._seat:
            await self._controller.apply(landing, inputs.Reassigned(self._seat))
        return landing.branch

    async def _landings(self) -> list[Landing]:
        """Return the item's own branches, and not those of other conversations that claim it.

        A branch with a pull request counts too, as its reviews reach the agent in the item's turns.
        """
        await self._controller.ready()
        landings = await self._controller.store.of_item(self._item.id)
        return [one for one in landings if one.has_pull or one.made_for_item == self._item.id]

    def _of_former_assignees(self, landings: list[Landing]) -> list[Landing]:
        """Return the branches of former assignees that this seat may take over."""
        if self._item.assignee != self._seat:
            return []
        others = (
            landing
            for landing in landings
            if landing.seat != self._seat and not landing.is_by_non_assignee
        )
        return [
            landing
            for landing in others
            if is_same_repo(self._controller.host, landing.repo, self._spec.repo)
        ]

    async def _wait_for(self, seats: set[str]) -> None:
        """Wait until none of these seats has a turn on the item here, or until the time is up."""
        turns = self._controller.host.turns
        for _ in range(int(MAX_WAIT_FOR_FORMER_S / POLL_S)):
            running = {turn.conversation for seat in seats for turn in turns.all_of(seat)}
            if self._conversation not in running:
                return
            await asyncio.sleep(POLL_S)
            self._turn.checkpoint()

    async def _existing_in_git(self, landings: list[Landing]) -> list[Landing]:
        """Keep the landings whose branch exists. Ask git, as they lag until a turn ends."""
        repository = await self._workspaces.repository(self._spec)
        existing = await repository.existing([landing.branch for landing in landings])
        return [landing for landing in landings if landing.branch in existing]

    async def _new_name(self) -> str:
        """Return the usual name for the item's branch, or one with a hash if that is taken."""
        repository = await self._workspaces.repository(self._spec)
        name, is_used = await self._workspaces.usual_branch(
            self._seat, self._conversation, repository
        )
        if not await self._has_landing(name) and (not is_used or self._has_checkout(name)):
            return name
        stem = f"crewlet/{self._seat}/{self._item.key.lower()[-40:]}"
        while True:
            name = f"{stem}-{digest_of(f'{self._item.id} {name}'.encode())[:10]}"
            if not await self._has_landing(name):
                return name

    async def _has_landing(self, branch: str) -> bool:
        """Whether a stored landing already ties this branch to an item."""
        blank = new_landing(self._spec.repo, self._seat, branch)
        landing = await self._controller.store.get(blank.id)
        return landing is not None and bool(landing.made_for_item or landing.items)

    def _has_checkout(self, branch: str) -> bool:
        """Whether this seat has a checkout of the branch for this item.

        Such a branch has no landing if the turn has ended before it could store one.
        """
        opened = datetime.fromisoformat(self._item.opened_at)
        records = self._workspaces.records(self._seat).values()
        return any(one.origin.branch == branch and one.used >= opened for one in records)
