"""`DraftReaders` reads the draft of a turn on any node.

A reader on the seat's owner is woken by the write. Another node asks the owner every ASK_EVERY_S,
once for all its readers of that seat. The owner replies at once, so it keeps nothing for them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, contextmanager, suppress
from typing import Final, TypeVar

import msgspec
from msgspec import Struct

from actors.ports import BrokerError
from crewlet import topics
from crewlet.broker.port import Subscription
from crewlet.common.task_status import Piece
from crewlet.errors import NodeRefused
from crewlet.node.core import NodeCore

T = TypeVar("T")

MAX_READERS: Final = 256
"""Half of the connections of the node's socket, so that readers cannot lock out a cancel."""

ASK_EVERY_S: Final = 0.05
ASK_S: Final = 1.0

OWNER_EVERY_S: Final = 0.5
"""How often the readers of a seat that no other node has look for a new owner."""

MAX_REPLY_CHARS: Final = 900_000
"""With one more piece, and six bytes for each character, a reply still fits a broker's message."""


class TooManyReaders(NodeRefused):
    """The node has MAX_READERS. Another node may have room."""


class _Question(Struct, frozen=True):
    """`cursors` has an id and a cursor for each reader. The reply has their pieces, in order."""

    handle: str
    cursors: list[tuple[str, str]]


class _Reader:
    """`fetched` is its next piece, if another node has sent one."""

    def __init__(self, id: str, cursor: str) -> None:
        self.id = id
        self.cursor = cursor
        self.fetched: Piece | None = None
        self.woken = asyncio.Event()


class _Seat:
    """The readers of one seat. `elsewhere` is its owner, unless that is this node or unknown."""

    def __init__(self, elsewhere: str | None) -> None:
        self.elsewhere = elsewhere
        self.readers: list[_Reader] = []
        self.asking: asyncio.Task[None] | None = None


class DraftReaders:
    """`owner_of` returns the node of a seat, or None if it has none."""

    def __init__(self, core: NodeCore, owner_of: Callable[[str], str | None]) -> None:
        self._core = core
        self._drafts = core.turns.drafts
        self._owner_of = owner_of
        self._seats: dict[str, _Seat] = {}
        self._count = 0
        self._served: Subscription | None = None

    async def start(self) -> None:
        """Start answering other nodes."""
        subject = topics.node_drafts(self._core.node_id)
        self._served = await self._core.broker.serve(subject, self._answer)

    async def stop(self) -> None:
        if self._served is not None:
            await self._served.close()

    async def between(
        self, rows: AsyncGenerator[T, None], handle: str, id: str, after: str
    ) -> AsyncGenerator[Piece | T, None]:
        """Yield the rows, and between them the pieces of a draft, until the rows end.

        `id` is that of a turn, or of a message that it serves. Raises TooManyReaders."""
        reader = _Reader(id, after)
        arrived = asyncio.Queue[T](1)

        async def pass_on() -> None:
            async with aclosing(rows):
                async for row in rows:
                    await arrived.put(row)
                    reader.woken.set()

        with self._entered(handle, reader) as seat, self._drafts.waking((handle, id), reader.woken):
            passing = asyncio.create_task(pass_on())
            passing.add_done_callback(lambda _: reader.woken.set())
            try:
                while not (passing.done() and arrived.empty()):
                    reader.woken.clear()
                    if not arrived.empty():
                        yield arrived.get_nowait()
                    elif piece := self._next_piece(handle, seat, reader):
                        yield piece
                    else:
                        await reader.woken.wait()
                passing.result()
            finally:
                if not passing.cancel() and not passing.cancelled():
                    passing.exception()  # a reader that has left does not need it

    def _next_piece(self, handle: str, seat: _Seat, reader: _Reader) -> Piece | None:
        piece = reader.fetched
        reader.fetched = None
        # A turn may still run here although its seat has moved. Only the owner's draft counts.
        if piece is None and seat.elsewhere is None:
            piece = self._drafts.read((handle, reader.id), reader.cursor)
        if piece is not None:
            reader.cursor = piece.cursor
        return piece

    @contextmanager
    def _entered(self, handle: str, reader: _Reader) -> Iterator[_Seat]:
        if self._count >= MAX_READERS:
            raise TooManyReaders(
                f"the node {self._core.node_id} has {MAX_READERS} readers of streams; "
                "try again, or use another node"
            )
        if (seat := self._seats.get(handle)) is None:
            seat = self._seats[handle] = _Seat(self._other_owner(handle))
            seat.asking = asyncio.create_task(self._follow_owner(handle, seat))
        self._count += 1
        seat.readers.append(reader)
        try:
            yield seat
        finally:
            self._count -= 1
            seat.readers.remove(reader)
            if not seat.readers and seat.asking is not None:
                seat.asking.cancel()
                del self._seats[handle]

    # -- between a node and the seat's owner --------------------------------------------

    def _other_owner(self, handle: str) -> str | None:
        owner = self._owner_of(handle)
        return None if owner == self._core.node_id else owner

    async def _follow_owner(self, handle: str, seat: _Seat) -> None:
        while True:
            if seat.elsewhere is None:
                await asyncio.sleep(OWNER_EVERY_S)
            else:
                with suppress(BrokerError):  # the next round asks again
                    await self._fetch(seat.elsewhere, handle, seat.readers)
                await asyncio.sleep(ASK_EVERY_S)
            if (owner := self._other_owner(handle)) != seat.elsewhere:
                seat.elsewhere = owner
                for reader in seat.readers:
                    reader.woken.set()

    async def _fetch(self, owner: str, handle: str, readers: list[_Reader]) -> None:
        ready = [reader for reader in readers if reader.fetched is None]
        if not ready:
            return
        question = _Question(handle, [(reader.id, reader.cursor) for reader in ready])
        replies = await self._core.broker.ask(
            topics.node_drafts(owner), msgspec.json.encode(question), wanted=1, within_s=ASK_S
        )
        pieces = msgspec.json.decode(replies[0], type=list[Piece | None]) if replies else []
        for reader, piece in zip(ready, pieces, strict=False):
            if piece is not None:
                reader.fetched = piece
                reader.woken.set()

    async def _answer(self, body: bytes) -> bytes:
        question = msgspec.json.decode(body, type=_Question)
        pieces: list[Piece | None] = []
        chars = 0
        for id, cursor in question.cursors:
            if chars > MAX_REPLY_CHARS:
                break
            piece = self._drafts.read((question.handle, id), cursor)
            pieces.append(piece)
            chars += 0 if piece is None else len(piece.text)
        return msgspec.json.encode(pieces)
