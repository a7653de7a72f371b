"""Reads the issues and pull requests of a work's whole lineage again, just before its merge.

A poll may be a minute old, and a writer's "Stop" on the goal's issue must not wait for the next.
"""

from collections import defaultdict

from crewlet.features.landing.checks.lineage.ancestors import Ancestors, roots_of
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.snapshot_rules import pull_of
from crewlet.features.landing.forge.forges import Forges, seats_by_repository
from crewlet.features.landing.forge.intake.reading import Intake


async def read_again(forges: Forges, landing: Landing) -> None:
    """Apply all that those threads have and their items lack, in whichever repository they are.

    Raises PostFailed if one cannot be read, Stale if a pull request has ended, and CrewletError.
    """
    ancestors = Ancestors(ReadCache(forges.host, exact=False))
    await ancestors.walk(roots_of(landing))
    threads = defaultdict[str, list[int]](list)
    for ancestor in ancestors.items.values():
        link = await forges.links.of_item(ancestor.item.id)
        threads[link.repository] += (link.issue, link.pull)
    for name, seats in seats_by_repository(forges.host.company()).items():
        is_own = landing.seat in seats
        own = (*pull_of(landing).replaced, pull_of(landing).number) if is_own else ()
        if numbers := sorted({*threads[name], *own} - {0}):
            async with forges.of(landing.seat if is_own else seats[0]) as forge:
                await Intake(forges, forge).catch_up(numbers)
