"""Moves a snapshot from one data node to another, in chunks that the receiver asks for.

The receiver sends `offer` to learn how far the other copy is, `prepare` until the snapshot is made,
`chunk` for each piece, and `release` at the end. Each request and each reply is JSON, except that a
chunk follows its reply after a line break.
"""

import asyncio
import hashlib
import itertools
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

import msgspec
from msgspec import Struct

from crewlet import topics
from crewlet.broker.ask_node import NoReply, ask_node
from crewlet.broker.port import CompanyBroker
from crewlet.errors import CrewletError
from crewlet.storage.statelog.copy.transaction import FAULTS
from crewlet.storage.statelog.retention import files
from crewlet.storage.statelog.retention.files import SnapshotFolder

ASK_S: Final = 5.0
TRIES: Final = 3
PREPARE_S: Final = 2.0
"""How long a request waits for the snapshot before it is answered `pending`."""

IDLE_S: Final = 120.0
"""A snapshot that is not asked for during this time is deleted."""


class TransferFailed(CrewletError):
    code = "transfer_failed"
    blame = "peer"


class Offer(Struct, frozen=True, kw_only=True):
    """Where a sound copy ends, and the highest record version that its node applies."""

    node: str
    identity: str
    generation: int
    seq: int
    version: int


class Request(Struct, frozen=True):
    """One step of a transfer. `asker` is the receiving node, and `transfer` an id of its choice.

    The server keeps one snapshot for each asker, so preparing a new transfer discards the last.
    """

    step: Literal["offer", "prepare", "chunk", "release"]
    asker: str
    transfer: str = ""
    offset: int = 0


class Reply(Struct, frozen=True, kw_only=True, omit_defaults=True):
    error: str = ""
    offer: Offer | None = None
    pending: bool = False
    size: int = 0
    sha256: str = ""


def subject_of(domain: str, node: str) -> str:
    return topics.question(f"snapshot.{domain}.{node}")


class _Snapshot:
    def __init__(self, transfer: str, path: Path, made: Awaitable[Reply]) -> None:
        self.transfer = transfer
        self.path = path
        self.made = asyncio.ensure_future(made)
        self.timer: asyncio.TimerHandle | None = None

    def discard(self) -> None:
        if self.timer is not None:
            self.timer.cancel()
        # The thread that writes the file cannot be cancelled, so the file goes when it has ended.
        self.made.add_done_callback(lambda _: self.path.unlink(missing_ok=True))


class SnapshotServer:
    """Answers the requests of other nodes. `offer` returns None while the copy is not sound."""

    def __init__(
        self,
        offer: Callable[[], Offer | None],
        snapshot: Callable[[Path], Awaitable[object]],
        scratch: SnapshotFolder,
    ) -> None:
        self._offer = offer
        self._snapshot = snapshot
        self._scratch = scratch
        self._open: dict[str, _Snapshot] = {}
        self._numbers = itertools.count(1)

    async def answer(self, body: bytes) -> bytes:
        try:
            reply, chunk = await self._answer(msgspec.json.decode(body, type=Request))
        except (msgspec.MsgspecError, UnicodeDecodeError, OSError, OverflowError) as error:
            reply = Reply(error=str(error))
            chunk = b""
        return b"%b\n%b" % (msgspec.json.encode(reply), chunk)

    async def stop(self) -> None:
        making = [one.made for one in self._open.values()]
        for asker in list(self._open):
            self._discard(asker)
        if making:
            await asyncio.wait(making)

    async def _answer(self, request: Request) -> tuple[Reply, bytes]:
        if request.step == "offer":
            return Reply(offer=self._offer()), b""
        snapshot = self._open.get(request.asker)
        if snapshot is None or snapshot.transfer != request.transfer:
            if request.step != "prepare" or self._offer() is None:
                return Reply(error="it has no snapshot to give"), b""
            self._discard(request.asker)
            path = self._scratch.path(f"offered-{next(self._numbers)}")
            snapshot = self._open[request.asker] = _Snapshot(
                request.transfer, path, self._make(path)
            )
        if request.step == "release":
            self._discard(request.asker)
            return Reply(), b""
        if snapshot.timer is not None:
            snapshot.timer.cancel()
        snapshot.timer = asyncio.get_running_loop().call_later(IDLE_S, self._discard, request.asker)
        if request.step == "chunk":
            return Reply(), await self._scratch.run(files.read_chunk, snapshot.path, request.offset)
        await asyncio.wait([snapshot.made], timeout=PREPARE_S)
        return snapshot.made.result() if snapshot.made.done() else Reply(pending=True), b""

    async def _make(self, path: Path) -> Reply:
        try:
            await self._snapshot(path)
            size = (await self._scratch.run(path.stat)).st_size
            return Reply(size=size, sha256=await self._scratch.run(files.sha256, path))
        except FAULTS as error:
            return Reply(error=f"it could not copy its file: {error}")

    def _discard(self, asker: str) -> None:
        if (held := self._open.pop(asker, None)) is not None:
            held.discard()


class SnapshotClient:
    """Asks one other node. Raises TransferFailed, BrokerError and OSError."""

    def __init__(self, broker: CompanyBroker, domain: str, *, own: str, peer: str) -> None:
        self._broker = broker
        self._own = own
        self._subject = subject_of(domain, peer)

    async def offer(self) -> Offer | None:
        """None if the node does not answer, or has no sound copy."""
        try:
            reply, _ = await self._ask(Request("offer", self._own), tries=1)
        except TransferFailed:
            return None
        return reply.offer

    async def fetch(
        self, transfer: str, path: Path, progress: Callable[[int, int], Awaitable[None]]
    ) -> None:
        """Write a snapshot to a new file. `progress` gets the bytes so far and the size."""
        while (head := (await self._ask(Request("prepare", self._own, transfer)))[0]).pending:
            await progress(0, 0)
        digest = hashlib.sha256()
        offset = 0
        with files.create_private(path) as file:
            while offset < head.size:
                _, chunk = await self._ask(Request("chunk", self._own, transfer, offset))
                if not chunk:
                    raise TransferFailed("its snapshot ends early")
                file.write(chunk)
                digest.update(chunk)
                offset += len(chunk)
                await progress(offset, head.size)
        release = msgspec.json.encode(Request("release", self._own, transfer))
        with suppress(NoReply):  # the other node discards an idle snapshot by itself
            await ask_node(self._broker, self._subject, release, PREPARE_S)
        if digest.hexdigest() != head.sha256:
            raise TransferFailed("the digest of its snapshot does not match")

    async def _ask(self, request: Request, tries: int = TRIES) -> tuple[Reply, bytes]:
        body = msgspec.json.encode(request)
        for _ in range(tries):
            with suppress(NoReply):
                answer = await ask_node(self._broker, self._subject, body, ASK_S)
                head, _, chunk = answer.partition(b"\n")
                try:
                    reply = msgspec.json.decode(head, type=Reply)
                except msgspec.MsgspecError, UnicodeDecodeError:
                    raise TransferFailed("its reply is unreadable") from None
                if reply.error:
                    raise TransferFailed(reply.error)
                return reply, chunk
        raise TransferFailed("it does not answer")
