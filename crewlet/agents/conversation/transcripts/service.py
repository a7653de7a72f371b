"""Opens a node's conversation logs, and packs their finished turns in the background.

A turn's rows are packed into one compressed value (see this package's docstring).
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Collection
from datetime import timedelta
from functools import partial
from itertools import islice
from typing import Final
from weakref import WeakKeyDictionary

import structlog

from actors.fleet.lease import Fence
from actors.ports import Clock
from actors.tasks import Tasks
from crewlet.agents.conversation.log_store import Numbered, StoredLog
from crewlet.agents.conversation.rows import Row
from crewlet.agents.conversation.transcripts.transcript import (
    ERASE_AFTER_S,
    Erasure,
    LogStorage,
    Transcript,
    key_of,
)
from crewlet.agents.services import AgentServices
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import Conflict, Store
from crewlet.errors import StoreUnavailable
from crewlet.turns.context import NodeTurnContext

PACK_AFTER_S: Final = 3.0
"""The wait between a turn's end and its packing.

The notes of a posted answer are written after the end, and should be in the same segment.
"""

MAX_CONCURRENT_JOBS: Final = 16
"""How many packings, or how many erasures of packed rows, run at the same time."""

log = structlog.get_logger(__name__)


class _AnnouncingLog:
    """A `StoredLog` that calls `announce` after each write."""

    def __init__(self, stored: StoredLog, announce: Callable[[], None]) -> None:
        self._stored = stored
        self._announce = announce

    @property
    def log_id(self) -> str:
        return self._stored.log_id

    @property
    def last(self) -> int:
        return self._stored.last

    async def read(self) -> Numbered:
        return await self._stored.read()

    async def attempts(self, ids: Collection[str]) -> list[Numbered]:
        return await self._stored.attempts(ids)

    async def append(self, *rows: Row) -> None:
        await self._stored.append(*rows)
        self._announce()


class Transcripts:
    """A node's conversation logs.

    `on_rows` is called with a seat's handle whenever its turn has stored rows. Packing or an
    erasure that fails or is interrupted is left to the `Sweeper`.
    """

    def __init__(
        self,
        store: Store,
        clock: Clock,
        retention: timedelta = timedelta(days=30),
        on_rows: Callable[[str], None] | None = None,
    ) -> None:
        self._on_rows = on_rows
        self.store = store
        self.retention = retention
        self._clock = clock
        self.keeping = LogStorage(archive_of(store), clock, retention)
        self._ended: dict[str, tuple[float, Transcript]] = {}  # by key, with when to pack each
        self._erasures: deque[tuple[float, Erasure]] = deque()
        self._tasks = Tasks()
        self._running: set[str] = set()  # the names of the background tasks
        self._stopped = False
        self._frozen: set[str] = set()  # the keys of the logs that are being erased
        # By seat and conversation: the key of the frozen log that `lend` has refused it.
        self._awaited: dict[tuple[str, str], str] = {}
        self._packing: list[str] = []  # the keys of the logs that are being packed
        # By turn: the key of another conversation's log, from which that turn copies rows.
        self._lent: WeakKeyDictionary[NodeTurnContext, str] = WeakKeyDictionary()

    async def open(
        self, handle: str, conversation: str, fence: Fence | None, event_ids: Collection[str] = ()
    ) -> StoredLog:
        """The log for one attempt at these messages."""
        # Pack the last turn now. Otherwise each turn of a busy conversation would have to read the
        # open rows of all turns that still wait for their packing.
        if (due := self._ended.pop(key_of(handle, conversation), None)) is not None:
            await self._pack(due[1])
        stored = Transcript(
            self.keeping, handle, conversation, fence, on_end=self._pack_soon, event_ids=event_ids
        )
        return _AnnouncingLog(stored, partial(self._on_rows, handle)) if self._on_rows else stored

    async def reader(self, handle: str, conversation: str) -> Transcript:
        """The log, for reading on any node."""
        return Transcript(self.keeping, handle, conversation)

    def erase_later(self, erasures: list[Erasure]) -> None:
        """Erase these packed rows after ERASE_AFTER_S."""
        due = self._clock.monotonic() + ERASE_AFTER_S
        self._erasures.extend((due, one) for one in erasures)
        self._start_unless_running("erase", self._erase_due)

    @property
    def backlog(self) -> int:
        """The number of packings and erasures that wait."""
        return len(self._ended) + len(self._erasures)

    async def idle(self) -> None:
        """Return when no packing and no erasure waits or runs."""
        while self._tasks:
            await asyncio.wait(list(self._tasks))

    def freeze(self, keys: set[str]) -> bool:
        """Pack none of these logs until `thaw`. Return True if none is being packed or is lent.

        Call it before erasing a log. Packing writes rows that it has read earlier, so it would undo
        the erasure.
        """
        self._frozen |= keys
        for key in keys:
            self._ended.pop(key, None)
        lent = (key for context, key in self._lent.items() if not context.over)
        return keys.isdisjoint([*self._packing, *lent])

    def lend(self, handle: str, conversation: str, to: str, context: NodeTurnContext) -> None:
        """Let a turn of the conversation `to` copy from this log. Raises StoreUnavailable."""
        if (key := key_of(handle, conversation)) in self._frozen:
            self._awaited[handle, to] = key
            raise StoreUnavailable(f"an erasure writes the log of {conversation} again")
        self._lent[context] = key

    def awaited_by(self, handle: str, conversation: str) -> str | None:
        """Return the key of the frozen log that this conversation has tried to copy from."""
        return self._awaited.get((handle, conversation))

    def thaw(self, keys: set[str]) -> None:
        self._frozen -= keys
        self._awaited = {name: key for name, key in self._awaited.items() if key not in keys}

    async def pack_with(self, key: str, pack: Callable[[], Awaitable[list[Erasure]]]) -> None:
        """Run a packing of this log, unless it is frozen, and remove the packed rows later."""
        if key not in self._frozen:
            self._packing.append(key)
            try:
                self.erase_later(await pack())
            finally:
                self._packing.remove(key)

    async def stop(self) -> None:
        self._stopped = True
        await self._tasks.stop(0)

    def _pack_soon(self, transcript: Transcript) -> None:
        self._ended.pop(transcript.key, None)
        self._ended[transcript.key] = (self._clock.monotonic() + PACK_AFTER_S, transcript)
        self._start_unless_running("pack", self._pack_due)

    def _start_unless_running(self, name: str, work: Callable[[], Awaitable[None]]) -> None:
        """Run `work` in the background, unless the task of this name is running already."""

        async def run() -> None:
            try:
                await work()
            finally:
                self._running.discard(name)

        if name not in self._running and not self._stopped:
            self._running.add(name)
            self._tasks.start(run())

    async def _pack_due(self) -> None:
        while self._ended:
            now = self._clock.monotonic()
            due = [
                key
                for key, (at, _) in islice(self._ended.items(), MAX_CONCURRENT_JOBS)
                if at <= now
            ]
            if not due:
                await asyncio.sleep(PACK_AFTER_S / 3)
            await asyncio.gather(*(self._pack(self._ended.pop(key)[1]) for key in due))

    async def _pack(self, transcript: Transcript) -> None:
        try:
            try:
                await self.pack_with(transcript.key, transcript.pack)
            except Conflict:
                await self.pack_with(transcript.key, transcript.copy().read_and_pack)
        except (Conflict, StoreUnavailable) as error:
            log.info("packing_postponed", key=transcript.key, reason=str(error))

    async def _erase_due(self) -> None:
        while self._erasures:
            now = self._clock.monotonic()
            due = [one for at, one in islice(self._erasures, MAX_CONCURRENT_JOBS) if at <= now]
            if not due:
                await asyncio.sleep(max(1.0, self._erasures[0][0] - now))
            await asyncio.gather(*map(self._erase, due))
            for _ in due:
                self._erasures.popleft()

    async def _erase(self, erasure: Erasure) -> None:
        try:
            await self.keeping.store.erase(erasure.bucket, erasure.selection, erasure.through)
        except StoreUnavailable as error:
            log.info("packing_postponed", key=erasure.selection, reason=str(error))


def logs_of(agents: AgentServices) -> Transcripts:
    """Return the conversation logs of a node."""
    logs = agents.transcripts
    return logs if isinstance(logs, Transcripts) else Transcripts(agents.store, agents.clock)
