"""Compresses the rows of conversation logs that are still stored one by one, in the bucket `open`.

A finished turn packs its own rows. Open rows are left after a crash, and by unfinished turns, and
would cost the broker memory.
"""

from collections import defaultdict
from collections.abc import Callable, Collection
from datetime import datetime
from functools import partial
from typing import Final

from crewlet.agents.conversation.log_store import FencedValues
from crewlet.agents.conversation.transcripts.interrupted import erase_ended_copies, ids_in
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.conversation.transcripts.span import Span, span_decoder
from crewlet.agents.conversation.transcripts.transcript import LogStorage, Transcript, positions_in
from crewlet.broker.coordination.archive import OPEN_TURNS, Archive
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import Store
from crewlet.common.chores import Chore, try_each

FIRST_SWEEP_S: Final = 5.0
SWEEP_EVERY_S: Final = 300.0
"""Open rows that have not changed between two sweeps are packed."""


class Sweeper:
    """Packs the logs whose open rows no longer change, except those of other nodes' seats.

    `owner_of` returns a seat's node as this node last heard.
    """

    def __init__(
        self,
        transcripts: Transcripts,
        node_id: str,
        owner_of: Callable[[str], str | None],
    ) -> None:
        self._transcripts = transcripts
        self._node_id = node_id
        self._owner_of = owner_of
        self._seen: dict[str, int] = {}  # the last sweep's result of `open_logs`
        self.chore = Chore("open-logs", self.sweep, SWEEP_EVERY_S, first_s=FIRST_SWEEP_S)

    async def sweep(self) -> None:
        storage = self._transcripts.keeping
        before = self._seen
        self._seen = await open_logs(storage.store, "")
        idle = (log for log in self._seen.items() if log in before.items())
        await try_each(partial(self._pack, storage, key, position) for key, position in idle)

    async def _pack(self, storage: LogStorage, key: str, position: int) -> None:
        if self._owner_of(key.partition(".")[0]) not in (None, self._node_id):
            return
        entry = await storage.store.get(OPEN_TURNS, f"{key}.{position}")
        if entry is not None and (span := await open_span(storage.store, key, position)):
            found = Transcript(storage, key.partition(".")[0], span.conversation)
            await self._transcripts.pack_with(key, partial(found.read_and_pack, entry.revision))


async def erase_ended_turns(store: Store, open_ids: Collection[str], now: datetime) -> set[str]:
    """Erase the copies of interrupted turns whose work has ended. Raises StoreUnavailable.

    Return the ids in the turns that a later turn may still continue."""
    store = archive_of(store)
    ids: set[str] = set()
    for key in await store.names(OPEN_TURNS, ""):  # first, because packing moves them to a copy
        for position in positions_in([key]):
            span = await open_span(store, key.rpartition(".")[0], position)
            ids |= set() if span is None else ids_in(span)
    return ids | await erase_ended_copies(store, open_ids, now)


async def open_logs(store: Archive, prefix: str) -> dict[str, int]:
    """For each log with open rows, its key and the position of its last write."""
    keys: dict[str, list[str]] = defaultdict(list)
    for key in await store.names(OPEN_TURNS, prefix):
        keys[key.rpartition(".")[0]].append(key)
    return {key: found[-1] for key, some in keys.items() if (found := positions_in(some))}


async def open_span(store: Archive, key: str, position: int) -> Span | None:
    value = await FencedValues(store, OPEN_TURNS).read(f"{key}.{position}", span_decoder.decode)
    return value if isinstance(value, Span) else None
