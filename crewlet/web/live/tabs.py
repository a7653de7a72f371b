"""Sends frames to the clients of the live stream. Each has its own bounded queue and writer."""

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from typing import Any, Final, Protocol

import msgspec
import structlog

from actors.admin import Refused
from actors.tasks import Tasks
from crewlet.web.live.frames import Answer, Delta, Error, Frame, MissedDeltas, Query, Snapshot

MAX_FRAMES: Final = 8
WRITE_S: Final = 10.0
CLOSE_S: Final = 0.25
MAX_QUERIES: Final = 4
"""Queries of one socket that run at once. Further ones are not read until one ends."""

TOO_SLOW: Final = 1013
RESTARTING: Final = 1012
NORMAL: Final = 1000

type RunQuery = Callable[[str, dict[str, Any]], Awaitable[bytes]]
"""Runs a verb of the API and returns its JSON, or raises Refused."""

log = structlog.get_logger(__name__)
_encoder: Final = msgspec.json.Encoder()


class Socket(Protocol):
    """The part of an accepted ASGI WebSocket that a tab uses."""

    async def send_text(self, data: str) -> None: ...

    async def receive(self) -> Mapping[str, Any]: ...

    async def close(self, code: int) -> None: ...


def encode(frame: Frame) -> str:
    return _encoder.encode(frame).decode()


class Tab:
    """One client of the live stream.

    If it falls MAX_FRAMES behind, its queue is dropped, and it gets a new snapshot once its socket
    takes data again.
    """

    def __init__(self, socket: Socket, query: RunQuery) -> None:
        self._socket = socket
        self._query = query
        self._frames: deque[tuple[str, int]] = deque()  # each frame's text and number of events
        self._queued = asyncio.Event()
        self._writing = asyncio.Lock()
        self._is_in_sync = False  # whether the next delta continues what the client has
        self._has_first_snapshot = False  # whether its first snapshot was queued
        self._missed: MissedDeltas | None = None
        self._tasks = Tasks()
        self._code: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    async def run(self) -> None:
        """Serve the client until it leaves or `close` is called."""
        self._spawn(self._write())
        self._spawn(self._read())
        try:
            code = await self._code
        finally:
            self._tasks.cancel()
        with contextlib.suppress(Exception):  # the client has left, or does not read
            async with asyncio.timeout(CLOSE_S):
                await self._socket.close(code)

    def close(self, code: int) -> None:
        if not self._code.done():
            self._code.set_result(code)

    def restart(self) -> None:
        """Send a snapshot in place of the next delta."""
        self._is_in_sync = False

    def offer(
        self, delta: str, events: int, snapshot: Callable[[MissedDeltas | None], str]
    ) -> None:
        """Queue the delta, or a snapshot if the client needs one. Never waits.

        `events` is the number of events that the delta stands for. `snapshot` encodes one that says
        how much the client has missed.
        """
        if self._is_in_sync and len(self._frames) < MAX_FRAMES:
            self._frames.append((delta, events))
        # The client needs a snapshot, but is not taking data yet. It gets one at a later offer.
        elif self._frames or (self._writing.locked() and not self._is_in_sync):
            dropped = [events, *(count for _, count in self._frames)]
            self._frames.clear()
            self._is_in_sync = False
            self._count_missed(dropped)
        else:
            if self._missed is not None:
                self._count_missed([events])
            self._frames.append((snapshot(self._missed), 0))
            self._is_in_sync = True
            self._has_first_snapshot = True
            self._missed = None
        self._queued.set()

    def _count_missed(self, dropped: list[int]) -> None:
        """Count dropped frames, given as the number of events in each, for the next snapshot."""
        if self._has_first_snapshot:
            old = self._missed or MissedDeltas(0, 0)
            self._missed = MissedDeltas(old.frames + len(dropped), old.events + sum(dropped))

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        self._tasks.start(work).add_done_callback(self._on_done)

    def _on_done(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            slow = isinstance(error, TimeoutError)
            log.debug("stream_client_lost", error=type(error).__name__)
            self.close(TOO_SLOW if slow else NORMAL)

    async def _send(self, text: str) -> None:
        async with self._writing, asyncio.timeout(WRITE_S):
            await self._socket.send_text(text)

    async def _write(self) -> None:
        while True:
            await self._queued.wait()
            self._queued.clear()
            while self._frames:
                await self._send(self._frames.popleft()[0])

    async def _read(self) -> None:
        slots = asyncio.Semaphore(MAX_QUERIES)

        async def reply(data: str | bytes) -> None:
            await self._send(encode(await self._answer(data)))
            slots.release()

        while (message := await self._socket.receive())["type"] == "websocket.receive":
            await slots.acquire()
            self._spawn(reply(message.get("text") or message.get("bytes") or ""))
        self.close(NORMAL)

    async def _answer(self, data: str | bytes) -> Answer | Error:
        try:
            query = msgspec.json.decode(data, type=Query)
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            example = '{"type": "query", "id": 1, "verb": "seats", "args": {}}'
            return Error(None, "bad_frame", f"{str(error)[:200]}; a query looks like {example}")
        try:
            return Answer(query.id, msgspec.Raw(await self._query(query.verb, query.args)))
        except Refused as refused:
            failure = refused.failure
            return Error(query.id, failure.code, failure.message, failure.details)
        except Exception:
            log.exception("stream_query_failed")
            return Error(query.id, "internal", "the query failed; the node's log says why")


def fan_out(tabs: Iterable[Tab], delta: Delta, snapshot: Callable[[], Snapshot]) -> None:
    """Offer a delta to all tabs. It is encoded once, and the snapshot only if a tab needs it."""
    encoded: dict[MissedDeltas | None, str] = {}

    def snapshot_for(missed: MissedDeltas | None) -> str:
        if missed not in encoded:
            encoded[missed] = encode(msgspec.structs.replace(snapshot(), missed=missed))
        return encoded[missed]

    text = encode(delta)
    events = len(delta.events) + delta.left_out
    for tab in tabs:
        tab.offer(text, events, snapshot_for)
