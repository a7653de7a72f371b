"""Reads what people have decided about an item's work, also before there is any work."""

from collections.abc import Sequence

from msgspec.structs import replace

from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import consent_from
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, Item, Landing, new_landing
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.reads.ancestry import TracedItem
from crewlet.features.work.tracker.results import Detail
from crewlet.framework.feature import Host


async def consent_on(host: Host, item: Detail) -> Consent:
    """Return the item's objections and `automerge`. Raises LogRefusal and StoreUnavailable."""
    reads = ReadCache(host, exact=False)
    landings = await LandingStore(host.store).of_item(item.id)
    return await consent_from(
        reads, landing_for(host, (await reads.ancestry(item.key))[0], landings)
    )


def landing_for(host: Host, item: TracedItem, landings: Sequence[Landing]) -> Landing:
    """Return the assignee's open landing for the item, or an empty one in its place.

    The empty landing needs a seat, because `automerge` counts only if its giver may approve that
    seat's work. It gets the first of these that merges: the assignee, the assignee of one of the
    item's parts, or any other seat. The last choice is skipped if the assignee has a repository.
    """
    specs = host.company().workspaces
    merging = [seat for seat, spec in specs.items() if spec.merges]
    own = (
        landing
        for landing in landings
        if landing.seat == item.assignee and landing.state not in ENDED_STATES
    )
    if item.assignee in merging and (landing := next(own, None)):
        return landing
    has_repo = item.assignee in specs and specs[item.assignee].repo
    seats = (item.assignee, *(one.assignee for one in item.parts), *(() if has_repo else merging))
    blank = new_landing("", next((one for one in seats if one in merging), ""), "")
    why = sentences.filed_for_outsider(item.key) if item.is_for_outsider else ""
    return replace(blank, items=(Item(item.key, item.id),), why_needs_person=why)
