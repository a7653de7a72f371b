"""Erases old records of where work came from and who objected, unless open work still needs them.

These rows (storage/acts.py) cannot simply expire: an item may stay open for months, and an
objection must hold for as long. So the sweep works like a garbage collector. It starts at all open
work, walks back to each item and conversation that the work descends from, and keeps the rows of
those. Any other row is erased once it is 30 days old.
"""

from datetime import timedelta
from typing import Any, Final

from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.lineage.ancestors import Ancestors, roots_of
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.storage.acts import (
    IN_CONVERSATIONS,
    ON_ITEMS,
    ORIGINS,
    Origin,
    conversation_key,
    key_of,
)
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.reads.ancestry import OPEN_ITEMS, listed_by
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.context import log_of_event
from crewlet.turns.inquiries.rules import request_id

MIN_AGE: Final = timedelta(days=30)
"""The least age of an erased row. Until then an item may be reopened, or a message may wait."""


async def sweep(host: Host) -> None:
    """Erase the old rows that no open work needs. Raises CrewletError, and may be repeated."""
    cutoff = host.clock.now() - MIN_AGE
    tables: tuple[StoreTable[Any], ...] = (ORIGINS, IN_CONVERSATIONS, ON_ITEMS)
    old: list[tuple[StoreTable[Any], Row[Any]]] = [
        (table, row)
        for table in tables
        for row in await table.readable(host.store)
        if row.value.at < cutoff
    ]
    needed = await _needed_keys(host) if old else set()
    for table, row in old:
        if row.key not in needed:
            await table.discard(host.store, row.key, row.revision)


async def _needed_keys(host: Host) -> set[str]:
    """Return the keys of the rows in the lineage of any open work."""
    reached = Ancestors(ReadCache(host, exact=False))
    await reached.walk(await _open_work(host))
    needed = set()
    for item in (one.item for one in reached.items.values()):
        needed |= {key_of(item.id), *(key_of(one.id) for one in item.parts)}  # in ON_ITEMS
        needed |= {key_of(one.turn) for one in (item.filing, *item.writes)}  # in ORIGINS
    for one in reached.conversations.values():
        log_key = conversation_key(one.seat, one.conversation)  # in IN_CONVERSATIONS
        origin_key = key_of(one.conversation)  # in ORIGINS, if this is a colleague's question
        needed |= {log_key, origin_key}
    return needed


async def _open_work(host: Host) -> list[Origin]:
    """Return where the walks start: each open item, question, long run and unmerged branch.

    An `Origin` names a seat and a conversation. An item counts as the conversation `TRACKER:KEY`,
    which belongs to no seat. A task outside any conversation is named by `log_of_event`.
    """
    open_item_keys = await listed_by(host.state_logs, OPEN_ITEMS)
    seats_and_conversations = [("", f"{TRACKER}:{key}") for key in open_item_keys]
    for channel in (stored.channel for stored in await ChannelStore(host.store).all()):
        # A question is a task of the colleague who was asked.
        seats_and_conversations.append((channel.target, log_of_event(request_id(channel.id))))
    for run in await host.runs.all():
        tasks = map(log_of_event, run.origin.triggers)
        seats_and_conversations += (
            (run.handle, name) for name in (run.origin.conversation_identity, *tasks)
        )
    now = host.clock.now()
    starts = [
        Origin(seat=seat, conversation=name, at=now)
        for seat, name in seats_and_conversations
        if name
    ]
    branches = await LandingStore(host.store).scan()
    return [*starts, *(start for one in branches if one.has_edits for start in roots_of(one))]
