"""Folds the logs that no turn has folded: after a crash, of unfinished turns, and of format 2."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import msgspec
import structlog

from actors.fleet.lease import SEAT
from actors.ports import Unavailable
from crewlet.agents.log_store import LOST, FencedValues, Head
from crewlet.agents.transcripts.service import Transcripts
from crewlet.agents.transcripts.span import Span, span_decoder
from crewlet.agents.transcripts.transcript import Keeping, Transcript, positions_in
from crewlet.broker.coordination.archive import OPEN_TURNS, Archive
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.coordination.store import CONVERSATIONS, Conflict
from crewlet.errors import StoreUnavailable

FIRST_S: Final = 5.0
EVERY_S: Final = 300.0
"""Open rows that have not changed between two sweeps are folded."""

MOST_WAITING: Final = 20_000
"""The migration pauses while more erasures wait."""

REPORT_EVERY: Final = 1000

log = structlog.get_logger(__name__)


class Sweeper:
    """`owner_of` returns a seat's node as this node last heard; `seats` the company's handles."""

    def __init__(
        self,
        transcripts: Transcripts,
        node_id: str,
        seats: Callable[[], Iterable[str]],
        owner_of: Callable[[str], str | None],
    ) -> None:
        self._transcripts = transcripts
        self._node_id = node_id
        self._seats = seats
        self._owner_of = owner_of
        self._seen: dict[str, int] = {}

    async def run(self, upgraded: Callable[[], Awaitable[None]]) -> None:
        await upgraded()
        await asyncio.sleep(FIRST_S)
        while (keeping := await self._transcripts.keeping()) is not None:
            await _tolerantly(self.sweep(keeping))
            await asyncio.sleep(EVERY_S)

    async def sweep(self, keeping: Keeping) -> None:
        before = self._seen
        self._seen = await open_logs(keeping.store, "")
        for key, position in self._seen.items():
            owner = self._owner_of(key.partition(".")[0])
            if before.get(key) == position and owner in (None, self._node_id):
                await _tolerantly(self._fold(keeping, key, position))
        for handle in self._seats():
            if handle not in self._transcripts.migrated and self._owner_of(handle) == self._node_id:
                await _tolerantly(self._migrate(keeping, handle))

    async def _fold(self, keeping: Keeping, key: str, position: int) -> None:
        entry = await keeping.store.get(OPEN_TURNS, f"{key}.{position}")
        if entry is not None and (span := await open_span(keeping.store, key, position)):
            found = Transcript(keeping, key.partition(".")[0], span.conversation, migrating=True)
            self._transcripts.erase_later(await found.refold(entry.revision))

    async def _migrate(self, keeping: Keeping, handle: str) -> None:
        """Only the owner knows that no attempt writes in format 2: those of earlier owners are
        fenced, and later owners begin after the upgrade."""
        store = keeping.store
        transcripts = self._transcripts
        lease = await BucketLeases(store).read(SEAT + handle)
        if lease is None or lease.node != self._node_id or transcripts.writes_format_2(handle):
            return
        keys = await store.names(CONVERSATIONS, f"{handle}.head.")
        if not keys:
            transcripts.migrated.add(handle)
            return
        heads = [
            (one.revision, one.value)
            for key in keys
            if (one := await store.get(CONVERSATIONS, key))
        ]
        # In the order of their use: a listing goes by it, and the broker reads each file once.
        for done, (_, value) in enumerate(sorted(heads)):
            if done % REPORT_EVERY == 0:
                log.warning("log_migration_progress", seat=handle, done=done, of=len(heads))
            while transcripts.backlog > MOST_WAITING:  # noqa: ASYNC110
                await asyncio.sleep(1)
            conversation = msgspec.json.decode(value, type=Head).conversation
            await _tolerantly(self._move(Transcript(keeping, handle, conversation, migrating=True)))
        log.warning("log_migration_finished", seat=handle, logs=len(heads))

    async def _move(self, transcript: Transcript) -> None:
        self._transcripts.erase_later(await transcript.migrate())


async def _tolerantly(work: Awaitable[None]) -> None:
    """The next sweep repeats what fails, and one unreadable log must not hold up the others."""
    try:
        await work
    except (Conflict, StoreUnavailable, Unavailable) as error:
        log.info("fold_postponed", reason=str(error))
    except msgspec.MsgspecError as error:
        log.warning("conversation_log_unreadable", error=str(error))


async def open_logs(store: Archive, prefix: str) -> dict[str, int]:
    """For each log with open rows, its key and the position of its last write."""
    keys: dict[str, list[str]] = defaultdict(list)
    for key in await store.names(OPEN_TURNS, prefix):
        keys[key.rpartition(".")[0]].append(key)
    return {key: found[-1] for key, some in keys.items() if (found := positions_in(some))}


async def open_span(store: Archive, key: str, position: int) -> Span | None:
    value = await FencedValues(store, OPEN_TURNS).read(f"{key}.{position}")
    return None if value is None or value == LOST else span_decoder.decode(value)
