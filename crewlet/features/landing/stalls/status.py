"""Tells an agent, in the results of the tracker's tools, what each open item waits for.

It is the same sentence that the report shows to people.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from crewlet.features.work.tracker.agents.statuses import Statuses
from crewlet.framework.feature import Host

READ_TIMEOUT_S: Final = 5.0


class ItemStatuses(Statuses):
    def __init__(self, host: Host) -> None:
        self._host = host

    async def of(self, keys: Sequence[str]) -> dict[str, str]:
        """Return what each open item waits for, by its key, or nothing if the read fails."""
        from crewlet.features.landing.stalls import rules, survey  # they import the tracker
        from crewlet.features.work.tracker.reads.progress import OPEN_AMONG, Among

        with suppress(*survey.UNREADABLE):
            async with asyncio.timeout(READ_TIMEOUT_S):
                found = await survey.read_tracker(self._host, OPEN_AMONG, Among(keys=tuple(keys)))
                facts = await survey.facts_about(self._host, found.items)
            return {one.item.key: rules.shown_wait(one, facts).text for one in found.items}
        return {}
