"""Finds branches that have passed their check and that no turn will take up again.

Work for a chat or a colleague has no open item that would remind anyone of it. So a person is asked
to merge it, or the report names it.

That happens once the branch's task has ended, or if it waits for a colleague's reply that no turn
will read.
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Final

from crewlet import topics
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.machine import inputs, leftover_rules
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.people import colleagues
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.people.requests import asked_merge_of
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host

WATCH_FOR: Final = timedelta(days=1)
"""For how long the node checks whether a person has merged or deleted a left-over branch."""


class LeftoverFinder:
    """Looks for one seat's left-over branches. Raises the errors of the store and of git."""

    def __init__(self, controller: LandingController) -> None:
        self._controller = controller
        self._host = controller.host
        self._seat = controller.seat
        self._is_loaded = False
        self._compared: set[tuple[str, str]] = set()  # the (base, head) that were found unmerged

    async def sweep(self) -> None:
        """Ask about stranded branches, flag those whose task has ended, and forget gone ones."""
        controller = self._controller
        spec = self._host.company().workspaces.get(self._seat)
        if spec is None or not spec.merges or (workspaces := self._host.workspaces()) is None:
            return
        if not self._is_loaded:
            await self._load()
        for landing in list(controller.landings.values()):
            if landing.state == "held":
                await self._ask_if_stranded(landing)
        for landing in list(controller.unmerged.values()):
            if (
                landing.left_over_at is not None
                and self._host.clock.now() - landing.left_over_at > WATCH_FOR
            ):
                del controller.unmerged[landing.id]
        landings = list(filter(leftover_rules.needs_further_turn, controller.unmerged.values()))
        landings = [
            landing
            for landing in landings
            if landing.left_over_at or await self._has_task_ended(landing)
        ]
        gone = []
        if in_this_repo := [
            landing for landing in landings if is_same_repo(self._host, landing.repo, spec.repo)
        ]:
            gone = await self._merged_or_deleted(await workspaces.repository(spec), in_this_repo)
        for landing in landings:
            if landing in gone:
                await self._apply(landing, inputs.Cleared())
            elif landing.left_over_at is None:
                await self._apply(landing, await self._input_after_task(landing))

    async def _load(self) -> None:
        """Load the seat's unmerged landings, except those that were left over too long ago."""
        controller = self._controller
        now = self._host.clock.now()
        for entry in await controller.store.unmerged(self._seat):
            if not entry.is_left_over or now - entry.at <= WATCH_FOR:
                await controller.load_unmerged(entry.id)

        self._is_loaded = True

    async def _ask_if_stranded(self, landing: Landing) -> None:
        """Ask a person about a branch that waits for a colleague's reply which no turn will read.

        The questions must be read before the mailbox. If a question is closed, its reply was
        already put into the mailbox. So an empty mailbox then proves that no turn will read the
        reply.
        """
        channels = await colleagues.unsettled_questions(self._host, landing)
        if not channels or any(one.state != "closed" for one in channels):
            return
        if landing.has_pull and any(
            colleagues.came_during(one, landing.last_turn) for one in channels
        ):
            return  # a review could then merge it, without the reviewer seeing that reply
        if await HoldFinder(self._host, self._seat, exact=False).hold_on_items(landing):
            return
        if await is_idle(self._host, landing):
            ids = (*landing.last_turn.abandoned_questions, *(one.id for one in channels))
            await self._apply(landing, inputs.Stranded(ids, may_have_outsider_text(self._host)))

    async def _has_task_ended(self, landing: Landing) -> bool:
        """Whether the branch's task is over: no item, question or message can lead to a turn."""
        if {"todo", "doing"} & await self._item_states(landing):
            return False
        channels = await colleagues.unsettled_questions(self._host, landing)
        return all(one.state == "closed" for one in channels) and await is_idle(self._host, landing)

    async def _input_after_task(self, landing: Landing) -> inputs.Input:
        """Return the input for a branch whose task has ended: forget it, or report it."""
        if "dropped" in await self._item_states(landing):
            return inputs.Cleared()
        return inputs.LeftOver(self._host.clock.now())

    async def _item_states(self, landing: Landing) -> set[str]:
        items = [await read_item(self._host.state_logs, key, stale=True) for key in landing.keys]
        return {item.state for item in items if item is not None}

    async def _merged_or_deleted(
        self, repository: Repository, landings: list[Landing]
    ) -> list[Landing]:
        """Return the branches that a person has deleted or merged. One fetch serves all."""
        refs = await repository.fetch(
            *{name for landing in landings for name in (landing.base, landing.branch)}
        )
        gone = [
            landing
            for landing in landings
            if await self._is_merged_or_deleted(repository, *_tips(landing, refs))
        ]
        self._compared = {_tips(landing, refs) for landing in landings if landing not in gone}
        return gone

    async def _is_merged_or_deleted(self, repository: Repository, base: str, head: str) -> bool:
        if (base, head) in self._compared:
            return False
        return not head or await repository.contains(base, head)

    async def _apply(self, landing: Landing, input: inputs.Input) -> None:
        """Apply the input, unless a turn or a person has changed the landing since it was read."""
        with suppress(inputs.Stale):  # its item was purged, or another seat has the branch
            async with self._controller.locked(landing) as apply:
                if await apply(None) == landing:
                    await apply(input)
        await self._controller.load_unmerged(landing.id)


def may_have_outsider_text(host: Host) -> bool:
    """Whether an outsider could have written on an item. Only a turn knows if one did."""
    return any(spec.forge for spec in host.company().workspaces.values())


async def is_idle(host: Host, landing: Landing) -> bool:
    """Whether no message and no suspended turn can lead to a further turn on the branch.

    A message can become a suspended turn, and that can become a message again. So suspended turns
    are read both before and after the mailbox.
    """
    if await _is_suspended(host, landing) or await has_mail(host, landing.seat):
        return False
    return not await _is_suspended(host, landing)


async def has_mail(host: Host, seat: str) -> bool:
    return any(box.waiting + box.in_flight for box in await host.broker.list(topics.inbox(seat)))


async def _is_suspended(host: Host, landing: Landing) -> bool:
    """Whether a turn that could work on the branch waits for the end of a long run."""
    for origin in (run.origin for run in host.runs.of(landing.seat) if not asked_merge_of(run)):
        if origin.conversation_identity in landing.conversations:
            return True
        if await colleagues.continues(host, landing.seat, origin.turn_id, landing.last_turn):
            return True
    return False


def _tips(landing: Landing, refs: Mapping[str, str]) -> tuple[str, str]:
    """Return the latest commits of the base and of the branch, with '' for a missing one."""
    return refs.get(HEADS + landing.base, ""), refs.get(HEADS + landing.branch, "")
