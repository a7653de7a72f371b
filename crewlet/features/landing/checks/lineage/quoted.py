"""Finds the items on which the node may have quoted a conversation.

What a person writes in a chat holds the work that has come from it. So the node quotes that message
in the requests to merge that work, and gives it to the agent as an instruction. An erasure cannot
remove those quotations, so its result lists the items.
"""

from crewlet.features.landing.checks.lineage.ancestors import Ancestors, roots_of
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, Origin, conversation_key
from crewlet.features.landing.checks.storage.landings import BY_ITEM
from crewlet.features.work.tracker.reads.ancestry import OPEN_ITEMS, listed_by
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER


async def items_quoting(host: Host, seat: str, conversation: str) -> list[str]:
    """Return the keys of the items whose work descends from the conversation.

    Raises LogRefusal and StoreUnavailable.
    """
    row = await IN_CONVERSATIONS.get(host.store, conversation_key(seat, conversation))
    # The act of a message has an `event_id`.
    if row is None or not any(act.event_id for act in row.acts):
        return []  # no person has written there since work came from it

    reads = ReadCache(host, exact=False)

    async def descends(roots: list[Origin]) -> bool:
        """Whether the lineage that begins at `roots` includes the conversation."""
        ancestors = Ancestors(reads)
        await ancestors.walk(roots)
        reached = {(one.seat, one.conversation) for one in ancestors.conversations.values()}
        return (seat, conversation) in reached

    keys = set()
    # First all open items, because an agent is given instructions before its item has a branch.
    for key in await listed_by(host.state_logs, OPEN_ITEMS):
        if await descends([Origin(seat="", conversation=f"{TRACKER}:{key}", at=row.at)]):
            keys.add(key)
    # Then each item that has or had a branch, which may be closed by now.
    for landing in await BY_ITEM.values(host.store):
        if not keys.issuperset(landing.keys) and await descends(roots_of(landing)):
            keys.update(landing.keys)
    return sorted(keys)
