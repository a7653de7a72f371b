"""Chooses the git branch for a turn on an item. A new assignee goes on with the same branch.

A branch's name alone does not prove that it is the item's, because a restored backup or another
company uses the same keys. So the stored rows decide.
"""

import asyncio
from datetime import datetime
from typing import Final

from crewlet.agents.conversation.log_store import digest_of
from crewlet.agents.workspaces.service import branches_of
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.trial import workspaces_of
from crewlet.features.landing.checks.keeper import Keeper
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.row import Landing, new_landing
from crewlet.features.landing.checks.repositories import is_same_repo
from crewlet.features.landing.checks.upgrade_work import read_work
from crewlet.features.work.tracker.results import Detail
from crewlet.sources.native import TRACKER
from crewlet.turns.contract.turn import Turn

HAND_OVER_S: Final = 120.0
"""How long a new assignee waits for the former one's turn on this node, which may still push."""

POLL_S: Final = 0.2


class Ownership:
    """Chooses one turn's branch. Methods raise as those of `Keeper` and `Repository`."""

    def __init__(self, keeper: Keeper, turn: Turn, spec: WorkspaceSpec, item: Detail) -> None:
        self._keeper = keeper
        self._seat = keeper.seat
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
        rows = await self._rows()
        if former := self._handed_over(rows):
            await self._wait_for({row.seat for row in former})
            rows = await self._rows()
            former = await self._pushed(self._handed_over(rows))
        own = [row for row in rows if row.seat == self._seat]
        if not own and not former:
            return await self._new_name()
        # Prefer a branch with unmerged work, and then one that an assignee has made.
        row = max([*own, *former], key=lambda row: (row.has_work, not row.is_aside))
        if row.seat != self._seat:
            await self._keeper.apply(row, inputs.Moved(self._seat))
        return row.branch

    async def _rows(self) -> list[Landing]:
        """Return the branches that were made for the item, including those in older records."""
        rows = await self._keeper.store.of_item(self._item.id)
        for work in await read_work(self._keeper.host.store, self._item.key):
            spec = self._keeper.host.company().workspaces.get(work.seat, self._spec)
            if all(row.branch != work.branch for row in rows):
                is_aside = work.seat not in self._assignees()
                row = Landing(repo=spec.repo, work=work, starts=(work.start,), is_aside=is_aside)
                rows.append(row)
        return list(filter(self._was_made_for_item, rows))

    def _was_made_for_item(self, row: Landing) -> bool:
        """Whether the branch is the item's own, and not another conversation's that claims it."""
        if row.has_pull:  # its reviews reach the agent in the item's turns
            return True
        if row.made_for:
            return row.made_for == self._item.id
        # An older release stored no `made_for`. The name decides then: `crewlet/SEAT/...`.
        return row.branch in branches_of(row.branch.split("/")[1], self._conversation)

    def _assignees(self) -> set[str | None]:
        former = (one.old for one in self._item.history if one.field == "assignee")
        return {self._item.assignee, *former}

    def _handed_over(self, rows: list[Landing]) -> list[Landing]:
        """Return the branches of former assignees that this seat may take over."""
        if self._item.assignee != self._seat:
            return []
        others = (row for row in rows if row.seat != self._seat and not row.is_aside)
        return [row for row in others if is_same_repo(self._keeper.host, row.repo, self._spec.repo)]

    async def _wait_for(self, seats: set[str]) -> None:
        """Wait until none of these seats has a turn on the item here, or for HAND_OVER_S."""
        turns = self._keeper.host.turns
        for _ in range(int(HAND_OVER_S / POLL_S)):
            running = {turn.conversation for seat in seats for turn in turns.all_of(seat)}
            if self._conversation not in running:
                return
            await asyncio.sleep(POLL_S)
            self._turn.checkpoint()

    async def _pushed(self, rows: list[Landing]) -> list[Landing]:
        """Return the rows whose branch exists. Ask git, because a row lags until its turn ends."""
        repository = await self._workspaces.repository(self._spec)
        existing = await repository.existing([row.branch for row in rows])
        return [row for row in rows if row.branch in existing]

    async def _new_name(self) -> str:
        """Return the usual name for the item's branch, or one with a hash if that is taken."""
        repository = await self._workspaces.repository(self._spec)
        name, is_used = await self._workspaces.usual_branch(
            self._seat, self._conversation, repository
        )
        if not await self._has_row(name) and (not is_used or self._has_worked_on(name)):
            return name
        stem = f"crewlet/{self._seat}/{self._item.key.lower()[-40:]}"
        while True:
            name = f"{stem}-{digest_of(f'{self._item.id} {name}'.encode())[:10]}"
            if not await self._has_row(name):
                return name

    async def _has_row(self, branch: str) -> bool:
        """Whether a stored row already ties this branch to an item."""
        blank = new_landing(self._spec.repo, self._seat, branch)
        row = await self._keeper.store.get(blank.id)
        return row is not None and bool(row.made_for or row.items)

    def _has_worked_on(self, branch: str) -> bool:
        """Whether this seat has used the branch for this item, although no row records that.

        Older releases stored no rows.
        """
        turns = (one for one in self._item.turns if one.seat == self._seat)
        if any(one.tokens or one.outcome == "ack" for one in turns):
            return True
        opened = datetime.fromisoformat(self._item.opened_at)
        records = self._workspaces.records(self._seat).values()
        return any(one.origin.branch == branch and one.used >= opened for one in records)
