"""Erases the stored records of where work came from and who objected, once none needs them.

These rows (marks/store.py) cannot simply expire: an item may stay open for months, and an objection
must hold for as long. So a row goes only if it is 30 days old and no open work descends from it.
"""

from __future__ import annotations

from datetime import timedelta
from typing import Any, Final

from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.lineage.places import Places, roots_of
from crewlet.features.landing.checks.marks.store import (
    IN_CONVERSATIONS,
    ON_ITEMS,
    ORIGINS,
    Origin,
    conversation_key,
    key_of,
)
from crewlet.features.landing.checks.people.holds import Holds
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.work.tracker.reads.trail import open_filings
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.context import log_of_event
from crewlet.turns.inquiries.rules import request_id

KEPT: Final = timedelta(days=30)
"""The least age of an erased row. Until then an item may be reopened, or a message may wait."""


async def sweep(host: Host) -> None:
    """Erase the old rows that no open work needs. Raises CrewletError, and may be repeated."""
    before = host.clock.now() - KEPT
    tables: tuple[StoreTable[Any], ...] = (ORIGINS, IN_CONVERSATIONS, ON_ITEMS)
    old: list[tuple[StoreTable[Any], Row[Any]]] = [
        (table, row)
        for table in tables
        for row in await table.readable(host.store)
        if row.value.at < before
    ]
    needed = await _needed(host) if old else set()
    for table, row in old:
        if row.key not in needed:
            await table.discard(host.store, row.key, row.revision)


async def _needed(host: Host) -> set[str]:
    """Return the keys of the rows in the lineage of any open work."""
    places = Places(host, Holds(host, "", exact=False).trail)
    for root in await _open_work(host):
        await places.pieces([root])
    needed = set()
    for place in places.items.values():
        needed |= {key_of(place.item.id), key_of(place.item.filing.turn)}
    for one in places.conversations.values():
        needed |= {conversation_key(one.seat, one.conversation), key_of(one.conversation)}
    return needed


async def _open_work(host: Host) -> list[Origin]:
    """Return the place of each open item, question, long run and branch with unmerged changes."""
    names = [("", f"{TRACKER}:{key}") for key in await open_filings(host.state_logs)]
    for channel in (stored.channel for stored in await ChannelStore(host.store).all()):
        names.append((channel.target, log_of_event(request_id(channel.id))))
    for run in await host.runs.all():
        tasks = map(log_of_event, run.origin.triggers)
        names += ((run.handle, name) for name in (run.origin.conversation_identity, *tasks))
    now = host.clock.now()
    roots = [Origin(seat=seat, conversation=name, at=now) for seat, name in names if name]
    rows = await LandingStore(host.store).search()
    return [*roots, *(root for row in rows if row.has_edits for root in roots_of(row))]
