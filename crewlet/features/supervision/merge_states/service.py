"""Reads the merge states of items, and tells a person how their command has changed them.

An item's merge state says whether its work merges by itself, will ask a person, or is held.
An `Act` is a stored record of what a person did, such as an approval or an objection.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from crewlet.features.approvals.grammar import refused_keys, sets_automerge, why_no_automerge
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.stalls.survey import UNREADABLE
from crewlet.features.supervision.merge_states.cache import MAX_ITEMS, StateCache
from crewlet.features.supervision.merge_states.effects import NOT_IN_TASK, effect_of, no_such_items
from crewlet.features.supervision.merge_states.reading import StateReading, read_states
from crewlet.framework.feature import Host
from crewlet.framework.merge_states import Effect, MergeState

READ_TIMEOUT_S: Final = 3.0
"""How long a list or a command waits for the states. It then goes on without the missing ones."""

AUTOMERGE_WAIT_S: Final = 2.0
POLL_S: Final = 0.05
"""How long a command waits for its comment's `crewlet automerge` to be set, and how often it looks.
"""


class MergeStateService:
    """The methods of `MergeStates`, for a company that has a tracker and merges."""

    def __init__(self, host: Host, changed: asyncio.Event) -> None:
        self._host = host
        self.cache = StateCache(host, changed)

    async def of(self, keys: Sequence[str]) -> dict[str, MergeState]:
        readings: dict[str, StateReading] = {}
        with suppress(*UNREADABLE):
            async with asyncio.timeout(READ_TIMEOUT_S):
                if len(keys) == 1:  # one item's page skips the cache, so that it is current
                    await read_states(self._host, keys, readings.__setitem__)
                else:
                    readings = await self.cache.of(keys)
        return {key: one.state for key, one in readings.items() if one.state}

    async def watch(self, verb: str, args: Mapping[str, object]) -> Effect:
        """Read all states before a command. Return a function that says what it changed."""
        return partial(self._describe_changes, await self._read_open_items(), verb, args)

    async def _describe_changes(
        self, before: Mapping[str, StateReading], verb: str, args: Mapping[str, object]
    ) -> str:
        key, text = str(args.get("key", "")).upper(), str(args.get("text", ""))
        if verb == "task.cancel":  # the cache does not notice a cancel by itself
            self.cache.forget()
        if key in before and sets_automerge(text, key=key):
            await self._wait_for_automerge(key, before[key])
        after = await self._read_open_items() if before else {}
        # `crewlet automerge` in the text of `send` sets nothing, so the person is told of the flag.
        mentions_automerge = sets_automerge(text) or why_no_automerge(text)
        is_automerge_ignored = verb == "send" and mentions_automerge and not args["automerge"]
        sentences = (
            effect_of(before, after),
            self._unknown_refused_keys(text, after),
            is_automerge_ignored and NOT_IN_TASK,
        )
        return " ".join(str(one) for one in sentences if one)

    def _unknown_refused_keys(self, text: str, readings: Mapping[str, StateReading]) -> str:
        """Say which `crewlet refuse KEY` commands in the text name no open item.

        `readings` has the open items. If it is empty or at its limit, some may be missing, and
        nothing is said.
        """
        keys = refused_keys(text, self._host.company().projects).keys() - readings.keys()
        has_all_open_items = 0 < len(readings) < MAX_ITEMS
        return no_such_items(sorted(keys)) if keys and has_all_open_items else ""

    async def _wait_for_automerge(self, key: str, before: StateReading) -> None:
        """Wait for the `automerge` of a comment, which is set when the comment is delivered."""
        known = {one.id for one in before.acts}
        with suppress(*UNREADABLE):
            async with asyncio.timeout(AUTOMERGE_WAIT_S):
                while reading := (await self.cache.of([key])).get(key):
                    if any(
                        one.effect == "automerge" and one.id not in known for one in reading.acts
                    ):
                        return
                    await asyncio.sleep(POLL_S)

    async def effect_of_act(self, is_part_of_it: Callable[[Act], bool], text: str = "") -> str:
        """Say what a stored act with this text has changed. It may have left several records."""
        after = await self._read_open_items()
        keys = [key for key, one in after.items() if any(map(is_part_of_it, one.acts))]
        before: dict[str, StateReading] = {}
        with suppress(*UNREADABLE):
            async with asyncio.timeout(READ_TIMEOUT_S):
                keep, watched = before.__setitem__, self.cache.watched
                await read_states(self._host, keys, keep, is_part_of_it, watched)
        return f"{effect_of(before, after)} {self._unknown_refused_keys(text, after)}".strip()

    async def catch_up(self) -> None:
        """Read the states that are outdated, so that the next list need not."""
        await self._read_open_items()

    async def _read_open_items(self) -> dict[str, StateReading]:
        """Return the readings of all open items, or none if they cannot be read in time."""
        with suppress(*UNREADABLE):
            async with asyncio.timeout(READ_TIMEOUT_S):
                return await self.cache.of_all()
        return {}
