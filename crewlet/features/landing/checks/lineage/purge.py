"""Keeps the objections to other work that the purge of an item would delete with it.

"Do not merge ENG-4" may stand on ENG-9, and ENG-9 may be a part or a blocker that a person has
dropped. Before its purge, each such act is stored without its text on the item that it holds.
"""

from crewlet.features.landing.checks.lineage.ancestors import Ancestors
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import LineageReader
from crewlet.features.landing.checks.machine.landing import NEVER, new_landing
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.storage.acts import Origin
from crewlet.features.work.tracker.reads.ancestry import OPEN_ITEMS, listed_by
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER


async def keep_objections(host: Host, id: str, key: str) -> None:
    """Call it before the item's purge. Raises LogRefusal and StoreUnavailable; may be repeated."""
    if not host.company().has_merges or (recorder := host.find(Recorder)) is None:
        return
    reads, open_keys = ReadCache(host, exact=True), await listed_by(host.state_logs, OPEN_ITEMS)
    await reads.preload(open_keys)
    ancestors = Ancestors(reads)
    await ancestors.walk(
        Origin(seat="", conversation=f"{TRACKER}:{x}", at=NEVER) for x in open_keys
    )
    for other in (one for one in ancestors.items.values() if one.item.id != id):
        reader = LineageReader(reads, new_landing("", other.item.assignee, ""))
        if acts := await reader.acts_lost_with(id, key, other):
            await recorder.record_on_item(other.item.id, *acts)
