"""Streams the text that a running turn has written so far (its draft) to readers on any node.

The draft is only in the memory of the seat's owner, the node that runs the seat. A reader there is
woken by the write. Another node sends the owner one long poll for all its readers of that seat. The
owner replies as soon as it has new text for any reader, or after ASK_EVERY_S. Each poll has the
readers' cursors, so the owner keeps no state between polls.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, contextmanager, suppress
from typing import Final

import msgspec
from msgspec import Struct

from crewlet import topics
from crewlet.broker.ask_node import NoReply, ask_node
from crewlet.broker.port import Subscription
from crewlet.broker.request_server import AT_A_TIME
from crewlet.common.task_status import Piece
from crewlet.errors import NodeRefused
from crewlet.node.core import NodeCore

MAX_READERS: Final = 256
"""The most readers of a node.

It is half the connections of the node's socket, so that readers cannot lock out a cancel.
"""

ASK_EVERY_S: Final = 0.05
"""How long a poll waits for new text. A reader that comes meanwhile joins the next poll."""

REPLY_TIMEOUT_S: Final = 1.0
"""The time limit for the owner's reply."""

PAUSE_PER_READER_S: Final = 0.0006
"""After a reply with text, the next poll waits this long for each reader of the node.

The cost of a poll grows with its readers. So with many readers, the node asks less often and gets
larger pieces.
"""

MAX_WAITING: Final = AT_A_TIME // 2
"""How many polls may wait on the owner for new text.

Further ones are answered at once, so that no poll is queued behind those that wait.
"""

OWNER_CHECK_S: Final = 0.5
"""How often to check whether another node has acquired a seat that runs here or has no owner."""

MAX_REPLY_CHARS: Final = 900_000
"""A reply takes no further piece once it has this many characters.

With the last piece, and at six bytes for each character, it still fits a message of the broker.
"""


class TooManyReaders(NodeRefused):
    """The node has MAX_READERS. Another node may have room."""


class _Poll(Struct, frozen=True):
    """Asks for new text of the seat `handle`. `cursors` has an id and a cursor for each reader.

    The reply has each reader's next piece, or None, in the same order. A large reply ends early.
    """

    handle: str
    cursors: list[tuple[str, str]]


class _Reader:
    """One reader of a draft. `fetched` is its next piece, if the seat's owner has sent one."""

    def __init__(self, id: str, cursor: str) -> None:
        self.id = id
        self.cursor = cursor
        self.fetched: Piece | None = None
        self.woken = asyncio.Event()


class _Seat:
    """The readers of one seat.

    `remote_owner` is the seat's owner, or None if that is this node or is unknown. `poll_task`
    polls that owner for new text, and notices when the seat moves.
    """

    def __init__(self, remote_owner: str | None) -> None:
        self.remote_owner = remote_owner
        self.readers: list[_Reader] = []
        self.poll_task: asyncio.Task[None] | None = None


class DraftReaders:
    """The readers of one node. `owner_of` returns the node of a seat, or None if it has none."""

    def __init__(self, core: NodeCore, owner_of: Callable[[str], str | None]) -> None:
        self._core = core
        self._drafts = core.turns.drafts
        self._owner_of = owner_of
        self._seats: dict[str, _Seat] = {}
        self._reader_count = 0  # of readers, for all seats
        self._waiting_polls = 0
        self._served: Subscription | None = None

    async def start(self) -> None:
        """Start answering other nodes."""
        subject = topics.node_drafts(self._core.node_id)
        self._served = await self._core.broker.serve(subject, self._serve_poll)

    async def stop(self) -> None:
        if self._served is not None:
            await self._served.close()

    async def between[T](
        self, rows: AsyncGenerator[T], handle: str, id: str, after: str
    ) -> AsyncGenerator[Piece | T]:
        """Yield `rows`, and between them each new piece of a draft, until `rows` ends.

        `rows` are the caller's other updates, such as the task's progress. `id` selects the draft:
        it is the id of a turn, or of a message that the turn handles. `after` is the cursor of the
        last piece that the reader has. Raises TooManyReaders.
        """
        reader = _Reader(id, after)
        arrived = asyncio.Queue[T](1)

        async def pass_on() -> None:
            async with aclosing(rows):
                async for row in rows:
                    await arrived.put(row)
                    reader.woken.set()

        waking = self._drafts.waking([(handle, id)], reader.woken)
        with self._registered(handle, reader) as seat, waking:
            forwarding = asyncio.create_task(pass_on())
            forwarding.add_done_callback(lambda _: reader.woken.set())
            try:
                while not (forwarding.done() and arrived.empty()):
                    reader.woken.clear()
                    if not arrived.empty():
                        yield arrived.get_nowait()
                    elif piece := self._next_piece(handle, seat, reader):
                        yield piece
                    else:
                        await reader.woken.wait()
                forwarding.result()  # raises the error of `rows`, if it had one
            finally:
                if not forwarding.cancel() and not forwarding.cancelled():
                    forwarding.exception()  # retrieved, so that asyncio does not log it

    def _next_piece(self, handle: str, seat: _Seat, reader: _Reader) -> Piece | None:
        piece = reader.fetched
        reader.fetched = None
        # A turn may still run here although its seat has moved. Only the owner's draft counts.
        if piece is None and seat.remote_owner is None:
            piece = self._drafts.read((handle, reader.id), reader.cursor)
        if piece is not None:
            reader.cursor = piece.cursor
        return piece

    @contextmanager
    def _registered(self, handle: str, reader: _Reader) -> Iterator[_Seat]:
        """Register the reader for the duration of the block. Raises TooManyReaders."""
        if self._reader_count >= MAX_READERS:
            raise TooManyReaders(
                f"the node {self._core.node_id} has {MAX_READERS} readers of streams; "
                "try again, or use another node"
            )
        if (seat := self._seats.get(handle)) is None:
            seat = self._seats[handle] = _Seat(self._other_owner(handle))
            seat.poll_task = asyncio.create_task(self._follow_owner(handle, seat))
        self._reader_count += 1
        seat.readers.append(reader)
        try:
            yield seat
        finally:
            self._reader_count -= 1
            seat.readers.remove(reader)
            if not seat.readers and seat.poll_task is not None:
                seat.poll_task.cancel()
                del self._seats[handle]

    # -- between a node and the seat's owner --------------------------------------------

    def _other_owner(self, handle: str) -> str | None:
        owner = self._owner_of(handle)
        return None if owner == self._core.node_id else owner

    async def _follow_owner(self, handle: str, seat: _Seat) -> None:
        """Keep asking the seat's owner while that is another node, and notice when it changes."""
        while True:
            if seat.remote_owner is None:
                await asyncio.sleep(OWNER_CHECK_S)
            else:
                await self._ask_and_pause(seat.remote_owner, handle, seat.readers)
            if (owner := self._other_owner(handle)) != seat.remote_owner:
                seat.remote_owner = owner
                for reader in seat.readers:
                    reader.woken.set()

    async def _ask_and_pause(self, owner: str, handle: str, readers: list[_Reader]) -> None:
        """Ask the owner for new text, and wait until the next poll is due.

        If the reply had no text, or none came, the next is due ASK_EVERY_S after this one began.
        Otherwise an owner that is gone or replies at once would be asked in a busy loop.
        """
        clock = self._core.clock
        next_at = clock.monotonic() + ASK_EVERY_S
        with suppress(NoReply):  # the next round asks again
            if await self._fetch(owner, handle, readers):
                next_at = clock.monotonic() + min(
                    self._reader_count * PAUSE_PER_READER_S, ASK_EVERY_S
                )
        await asyncio.sleep(max(0.0, next_at - clock.monotonic()))

    async def _fetch(self, owner: str, handle: str, readers: list[_Reader]) -> bool:
        """Ask the owner for each reader's next piece. Return whether any has got one."""
        ready = [reader for reader in readers if reader.fetched is None]
        if not ready:
            return False
        body = msgspec.json.encode(_Poll(handle, [(one.id, one.cursor) for one in ready]))
        reply = await ask_node(self._core.broker, topics.node_drafts(owner), body, REPLY_TIMEOUT_S)
        pieces = msgspec.json.decode(reply, type=list[Piece | None])
        for reader, piece in zip(ready, pieces, strict=False):
            if piece is not None:
                reader.fetched = piece
                reader.woken.set()
        return any(pieces)

    async def _serve_poll(self, body: bytes) -> bytes:
        poll = msgspec.json.decode(body, type=_Poll)
        pieces = self._read(poll)
        if not any(pieces) and self._waiting_polls < MAX_WAITING:
            pieces = await self._read_when_new(poll)
        return msgspec.json.encode(pieces)

    async def _read_when_new(self, poll: _Poll) -> list[Piece | None]:
        """Wait for new text and return it. After ASK_EVERY_S, return a list without any piece."""
        pieces: list[Piece | None] = []
        woken = asyncio.Event()
        keys = [(poll.handle, id) for id, _ in poll.cursors]
        self._waiting_polls += 1
        try:
            with suppress(TimeoutError), self._drafts.waking(keys, woken):
                async with asyncio.timeout(ASK_EVERY_S):
                    # A write may give no piece yet, if all of it could be the start of a secret.
                    while not any(pieces):
                        await woken.wait()
                        woken.clear()
                        pieces = self._read(poll)
        finally:
            self._waiting_polls -= 1
        return pieces

    def _read(self, poll: _Poll) -> list[Piece | None]:
        pieces: list[Piece | None] = []
        chars = 0
        for id, cursor in poll.cursors:
            if chars > MAX_REPLY_CHARS:
                break
            piece = self._drafts.read((poll.handle, id), cursor)
            pieces.append(piece)
            chars += 0 if piece is None else len(piece.text)
        return pieces
