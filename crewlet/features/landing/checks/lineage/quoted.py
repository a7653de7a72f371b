"""Finds the items on which the node may have quoted a conversation.

What a person writes in a chat holds the work that has come from it. So the node quotes that message
in the requests to merge that work, and gives it to the agent as an instruction. An erasure cannot
remove those quotations, so its result lists the items.
"""

from collections.abc import Collection

from crewlet.features.landing.checks.lineage.ancestors import Ancestors, roots_of
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.machine.landing import NEVER
from crewlet.features.landing.checks.storage.acts import (
    IN_CONVERSATIONS,
    ON_ITEMS,
    Origin,
    conversation_key,
    key_of,
)
from crewlet.features.landing.checks.storage.landings import BY_ITEM
from crewlet.features.work.tracker.reads.ancestry import OPEN_ITEMS, TracedItem, listed_by
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER


async def items_quoting(
    host: Host, seat: str, conversation: str, messages: Collection[str]
) -> list[str]:
    """Return the keys of the items whose work descends from the conversation, or from a named item.

    `messages` are the ids of its messages and notes. Raises LogRefusal and StoreUnavailable.
    """
    row = await IN_CONVERSATIONS.get(host.store, conversation_key(seat, conversation))
    # The act of a message has an `event_id`.
    has_words = row is not None and any(act.event_id for act in row.acts)
    named = {  # the effects of the messages on each item, by the key of its row
        one.key: effects
        for one in await ON_ITEMS.readable(host.store)
        if (effects := {act.effect for act in one.value.acts if act.event_id in messages})
    }
    if not (has_words or named):
        return []

    reads = ReadCache(host, exact=False)

    def is_named(item: TracedItem) -> bool:
        """The refusal of a part is quoted for the later parts of its goal too."""
        parts = (named.get(key_of(one.id), ()) for one in item.parts)
        return key_of(item.id) in named or any("no" in effects for effects in parts)

    async def descends(roots: list[Origin]) -> bool:
        """Whether the lineage that begins at `roots` includes the conversation or a named item."""
        ancestors = Ancestors(reads)
        await ancestors.walk(roots)
        reached = {(one.seat, one.conversation) for one in ancestors.conversations.values()}
        return (has_words and (seat, conversation) in reached) or any(
            is_named(one.item) for one in ancestors.items.values()
        )

    keys = set()
    # First all open items, because an agent is given instructions before its item has a branch.
    for key in await listed_by(host.state_logs, OPEN_ITEMS):
        if await descends([Origin(seat="", conversation=f"{TRACKER}:{key}", at=NEVER)]):
            keys.add(key)
    # Then each item that has or had a branch, which may be closed by now.
    for landing in await BY_ITEM.values(host.store):
        if not keys.issuperset(landing.keys) and await descends(roots_of(landing)):
            keys.update(landing.keys)
    return sorted(keys)
