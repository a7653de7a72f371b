"""Erases the stored links between items and their issues or pull requests.

It does so for items that were purged, or have been closed for a year.
"""

from datetime import timedelta

from crewlet.features.landing.checks.storage.texts import TEXTS
from crewlet.features.landing.forge.ages import AgeRules
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.stalls import survey


async def sweep(forges: Forges) -> None:
    """Erase the links and the kept texts of ended items. Raises CrewletError.

    The rows of the threads go last. They show what has ended, so the next sweep can finish one that
    a crash has interrupted.
    """
    host, links = forges.host, forges.links
    # `has_expired` needs no forge's clock or name.
    ages = AgeRules(host.clock.now(), timedelta(), "")
    tracker = ForgeTracker(host)

    async def has_ended(key: str) -> bool:
        for stale in (True, False):  # an exact read costs a write, so it only confirms a cheap one
            item = await tracker.item(key, stale=stale)
            if item is not None and not ages.has_expired(item):
                return False
        return True

    for row in await TEXTS.readable(host.store):
        if await has_ended(row.value.item):
            await TEXTS.discard(host.store, row.key)
    by_item = await links.of_all_items()
    threads = await links.of_all_threads()
    ended = {thread for thread, key in threads.items() if await has_ended(key)}
    if not ended:
        return
    # Several items can share a pull request, whose row names only one of them.
    open_ids = {one.id for one in (await survey.open_items(host)).items}
    for id, link in by_item.items():
        own = {(link.repository, number) for number in (link.issue, link.pull)} & threads.keys()
        if id in open_ids:
            ended -= own
        elif own and own <= ended:
            await links.erase_item(id)
    for repository, number in ended:
        await links.erase_thread(repository, number)
