"""Reads the tracker, the stored acts and the mailboxes for one decision, each record once.

The decision is whether a branch may be merged. The stored acts say what people have done on an item
or in a conversation, such as an objection in a chat, which the tracker's history does not show.
"""

from collections.abc import Sequence
from contextlib import aclosing, suppress
from typing import Any, Final, cast

import msgspec
from msgspec import Struct

from crewlet import topics
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.broker.peeking import waiting_in
from crewlet.errors import CorruptEvent
from crewlet.events import Event, decode
from crewlet.events.bodies.tasks import Giver
from crewlet.features.landing.checks.lineage.forge_threads import ForgeThreads
from crewlet.features.landing.checks.lineage.rights import may_approve
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, ON_ITEMS, ORIGINS
from crewlet.features.work.tracker.eligibility import ELIGIBILITY, OfSeat
from crewlet.features.work.tracker.queries import ItemHistory, OneItem, Show
from crewlet.features.work.tracker.reads.ancestry import (
    ANCESTRIES,
    ANCESTRY,
    Ancestry,
    Mention,
    Names,
    TracedItem,
)
from crewlet.features.work.tracker.reads.dossier import DOSSIER, OfWork
from crewlet.features.work.tracker.reads.questions import HISTORY, SHOW
from crewlet.features.work.tracker.schema import STREAM, position_text
from crewlet.framework.feature import Host
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Question, Rejected

MAX_MESSAGES_READ: Final = 1000
"""The most messages that are read of one mailbox. Each costs a request to the broker."""


class ReadCache:
    """Caches each read, so make a new one for each decision about a merge.

    Methods raise LogRefusal, Rejected and StoreUnavailable.

    With `exact`, a read of the tracker sees every confirmed write. Without, it is cheaper, but sees
    only the writes that this node knows of. `mentions` has, for each item that was read, the texts
    elsewhere that name its key.
    """

    def __init__(self, host: Host, *, exact: bool, forge: ForgeThreads | None = None) -> None:
        self.host = host
        self.mentions: dict[str, list[Mention]] = {}
        self.forge = forge
        if forge is None and any(spec.forge for spec in host.company().workspaces.values()):
            self.forge = next(
                (one for one in host.provided() if isinstance(one, ForgeThreads)), None
            )
        self._exact = exact
        self._answers: dict[tuple[str, bytes], Any] = {}
        self._items: dict[str, TracedItem] = {}  # by key and by id
        self._tables: dict[StoreTable[Any], dict[str, Row[Any] | None]] = {}
        self._mail: dict[str, list[Event | None]] = {}
        self._rights: dict[tuple[Giver, str], bool] = {}

    async def preload(self, keys: Sequence[str]) -> None:
        """Read these items, all acts and all links at once, for decisions on many items."""
        self._cache_ancestry(await self.read(ANCESTRIES, Names(names=tuple(keys))))
        for table in (ORIGINS, IN_CONVERSATIONS, ON_ITEMS):
            await self.load(table)
        self.forge = self.forge and await self.forge.preloaded()

    async def read_items(self, landing: Landing) -> None:
        """Read each of the branch's items once, for all questions that a merge has about it."""
        # A dossier has the answers to four queries. Each is cached as if it had been read alone.
        for item in landing.items:
            key, since = item.key, position_text(item.read_position) if item.read_position else ""
            with suppress(Rejected):  # the item was purged; each later read of it raises again
                found = await self.read(DOSSIER, OfWork(key=key, seat=landing.seat, since=since))
                self._answers |= {
                    _cache_key(SHOW, Show(key=key)): found.item,
                    _cache_key(ELIGIBILITY, OfSeat(key=key, seat=landing.seat)): found.eligibility,
                    _cache_key(HISTORY, ItemHistory(key=key, since=since)): found.history,
                    _cache_key(ANCESTRY, OneItem(key=key)): found.ancestry,
                }

    async def read[A: Struct, R](self, question: Question[A, R], args: A) -> R:
        key = _cache_key(question, args)
        if key not in self._answers:
            logs = self.host.state_logs
            if all(domain.name != question.domain for domain in logs.domains()):
                raise Rejected("not_found", "the company has no tracker any more")
            if self._exact:
                answer = await logs.read(question, args, surface="seat")
            else:
                local = Freshness(level="stale", min_position=logs.floors.of(STREAM))
                answer = await logs.read(question, args, surface="rest", freshness=local)
            self._answers[key] = answer.value
        return cast("R", self._answers[key])

    async def ancestry(self, key: str) -> list[TracedItem]:
        """Return the item, followed by each goal above it."""
        if key not in self._items:
            ancestry = await self.read(ANCESTRY, OneItem(key=key))
            self._cache_ancestry(ancestry)
            self._items[key] = ancestry.items[0]  # `key` may be a former key of the item
        found = [self._items[key]]
        for item in found:  # the loop also visits the goals that it appends
            known = {one.id for one in found}
            found += (self._items[one.goal] for one in item.goals if one.goal not in known)
        return found

    def _cache_ancestry(self, ancestry: Ancestry) -> None:
        self._items |= {name: one for one in ancestry.items for name in (one.key, one.id)}
        self.mentions |= ancestry.mentions

    async def load(self, table: StoreTable[Any]) -> None:
        """Read the whole table, so that `row` needs no further request."""
        if table not in self._tables:
            self._tables[table] = await table.by_key(self.host.store)

    async def row[T](self, table: StoreTable[T], key: str) -> T | None:
        """Raises UnreadableRow."""
        if (rows := self._tables.get(table)) is not None and key not in rows:
            return None
        # `load` has None for a row that it could not decode. `get` then raises the error.
        loaded = rows[key] if rows else None
        return cast("T", loaded.value) if loaded else await table.get(self.host.store, key)

    async def mail(self, seat: str) -> list[Event | None]:
        """Return up to MAX_MESSAGES_READ + 1 of the seat's messages. None is a corrupt one."""
        if seat not in self._mail:
            events: list[Event | None] = []
            mailbox = topics.inbox_of(seat)
            async with aclosing(
                waiting_in(self.host.broker, mailbox, MAX_MESSAGES_READ + 1)
            ) as mail:
                async for message in mail:
                    events.append(None)
                    with suppress(CorruptEvent):
                        events[-1] = decode(message.body)
            self._mail[seat] = events
        return self._mail[seat]

    async def may_approve(self, giver: Giver, seat: str) -> bool:
        if (giver, seat) not in self._rights:
            self._rights[giver, seat] = await may_approve(self.host, giver, seat, exact=self._exact)
        return self._rights[giver, seat]


def _cache_key[A: Struct](question: Question[A, Any], args: A) -> tuple[str, bytes]:
    return question.name, msgspec.json.encode(args)
