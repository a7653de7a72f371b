"""Puts the streams of a backup into an empty broker, while the fleet's other nodes wait.

They wait while the stream MARKER exists. Before a new cluster can store one, they learn of the
restore by a request to its node. If several nodes have a backup, the marker's last message names
the one that restores."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import secrets
import shutil
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import IO, Any, Final

import msgspec
import structlog

from actors.ports import Unavailable
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.backups import snapshot_file
from crewlet.broker.jetstream.backups.snapshot_file import Chunk, Head, Late, Reached
from crewlet.broker.jetstream.backups.snapshots import OURS, our_streams
from crewlet.broker.jetstream.batch_write import TTL
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.rewind import PROBE
from crewlet.broker.jetstream.rewind import STREAM as OWNERSHIP
from crewlet.broker.jetstream.state_logs.streams import IDENTITY_KEY
from crewlet.broker.jetstream.streams import Topology
from crewlet.broker.jetstream.wire.api import (
    MEETS_ANOTHER,
    STREAM_MISSING,
    WRONG_SEQUENCE,
    Api,
    ApiError,
    decoded,
    timestamp,
)
from crewlet.broker.jetstream.wire.connection import NoResponders
from crewlet.broker.jetstream.wire.subscription import NatsMessage, Route
from crewlet.broker.snapshots import PLAN, Plan, file_of
from crewlet.errors import BrokerRefused

MARKER: Final = "CREWLET_RESTORE"
CLAIMS: Final = "crewlet.RESTORE.marker"
QUESTION: Final = "crewlet.RESTORE.running"
ASK_S: Final = 1.0
CONSUMER_S: Final = 3.0
LOOK_S: Final = 0.05
SAY_S: Final = 5.0
WAIT_S: Final = 20.0
TRIES: Final = 5
PIECE_BYTES: Final = 16 * 1024
"""The server gives up a restore if it takes five seconds to store one piece."""

log = structlog.get_logger(__name__)


class Restore:
    """`folder` is where `crewlet restore` leaves streams; without a plan in it, nothing is."""

    def __init__(self, api: Api, topology: Topology, folder: Path | None) -> None:
        self._api = api
        self._topology = topology
        self._folder = folder
        self._plan: Plan | None = None
        self._answering: list[Route] = []
        self._address = f"{QUESTION}.{secrets.token_hex(8)}"
        self._said = time.monotonic()

    def announce(self) -> None:
        """Call it as soon as the client is connected."""
        if self._folder is not None and (self._folder / PLAN).exists():
            self._plan = msgspec.json.decode((self._folder / PLAN).read_bytes(), type=Plan)
            subjects = (QUESTION, self._address)
            self._answering = [self._api.connection.route(one, self._answer) for one in subjects]

    def _answer(self, question: NatsMessage) -> None:
        self._api.connection.send(question.reply, b"yes")

    async def run(self) -> None:
        """Restore, if there is a plan. Raises BrokerRefused and Unavailable; it can run again."""
        if self._plan is None or self._folder is None:
            return
        if await self._begin(self._plan):
            await self._restore_all(self._plan, self._folder)
        (self._folder / PLAN).unlink()
        await asyncio.to_thread(shutil.rmtree, self._folder)
        for route in self._answering:
            self._api.connection.drop(route)
        self._plan = None

    async def wait_for_another(self) -> None:
        """Return when no other node restores."""
        while self._plan is None and await self._is_running():
            self._say("broker_waits_for_restore", note="keep the restored node running")
            await asyncio.sleep(ASK_S)

    async def _is_running(self) -> bool:
        marker, seats = await asyncio.gather(self._info(MARKER), self._info(names.AGENT))
        if marker is not None or seats is not None:
            return marker is not None
        with contextlib.suppress(Unavailable):
            await self._api.connection.request(QUESTION, wait_s=ASK_S)
            return True
        return False

    async def _begin(self, plan: Plan) -> bool:
        """Return False if the broker continues the backup's history, and so has newer data."""
        waited = False
        while True:
            filled = await self._filled()  # before the marker, so it has none of a running restore
            if (marker := await self._info(MARKER)) is None:
                restored = waited and await self._info(names.AGENT)
                if restored or not await self._is_empty(plan, filled):
                    return False
                await self._topology.ensure(self._topology.unlimited(MARKER, CLAIMS))
            elif await self._claim(marker["state"]["last_seq"]):
                break
            else:
                waited = True
                self._say("broker_waits_for_restore", note="keep the restored node running")
                await asyncio.sleep(ASK_S)
        for stream in await our_streams(self._api):  # those of a restore that was cut off
            if stream != MARKER:
                await self._api.call(f"STREAM.DELETE.{stream}", wait_s=WAIT_S)
        return True

    async def _filled(self) -> list[str]:
        found = [one async for one in self._api.pages("STREAM.LIST", "streams")]
        filled = (one["config"]["name"] for one in found if one["state"]["messages"])
        return sorted(name for name in filled if name.startswith(OURS))

    async def _is_empty(self, plan: Plan, filled: list[str]) -> bool:
        """Raises BrokerRefused for data that does not continue the backup."""
        if (seats := await self._info(names.AGENT)) is None:
            if not filled:
                return True
            what = f"data in {', '.join(filled)}"
        elif timestamp(seats["created"]) > plan.created and not await self._has_logs(plan):
            what = "streams that were made after the backup"
        else:
            log.warning("restore_kept_the_broker", note="it is newer than the backup")
            return False
        raise BrokerRefused(
            f"the broker has {what}, and a restore overwrites nothing. To lose all that the "
            "broker holds, stop all nodes, empty the broker and start this node first. To keep it "
            f"and go without the backup, move away {self._folder} and the folder `state` beside it"
        )

    async def _claim(self, last: int) -> bool:
        """Take the restore, unless the node that has it still runs."""
        try:
            if last:
                claim = await self._api.call(f"STREAM.MSG.GET.{MARKER}", {"seq": last})
                owner = base64.b64decode(claim["message"]["data"]).decode()
                if owner == self._address or await self._is_connected(owner):
                    return owner == self._address
            expected = {"Nats-Expected-Last-Sequence": str(last)}
            await self._api.ask(CLAIMS, self._address.encode(), headers=expected)
        except NoResponders:  # that node has ended the restore meanwhile
            return False
        except ApiError as error:
            if error.code not in (STREAM_MISSING, WRONG_SEQUENCE, MEETS_ANOTHER):
                raise
            return False
        return True

    async def _is_connected(self, address: str) -> bool:
        try:
            await self._api.connection.request(address, wait_s=ASK_S)
        except Unavailable as error:  # a slow node still restores
            return not isinstance(error, NoResponders)
        return True

    async def _has_logs(self, plan: Plan) -> bool:
        configs = [one["config"] async for one in self._api.pages("STREAM.LIST", "streams")]
        return any(one.get("metadata", {}).get(IDENTITY_KEY) in plan.logs for one in configs)

    async def _restore_all(self, plan: Plan, folder: Path) -> None:
        # The seats' stream is last, so a node that finds it and no marker finds all.
        for copy in sorted(plan.streams, key=lambda one: one.stream == names.AGENT):
            await self._insist(copy.stream, file_of(folder, copy.stream), copy.bytes)
        await self._api.call(f"STREAM.DELETE.{MARKER}")
        log.warning(
            "broker_restored",
            backup=plan.created.isoformat(timespec="seconds"),
            streams=len(plan.streams),
            note="tokens that were revoked and people who were disabled since are valid again",
        )

    async def _insist(self, stream: str, path: Path, size: int) -> None:
        """A new cluster may change a stream's leader, and then gives up its restore."""
        for left in reversed(range(TRIES)):
            try:
                await self._restore(stream, path, size)
            except (ApiError, Unavailable) as error:
                if not left:
                    raise BrokerRefused(f"the broker cannot restore {stream}: {error}") from error
                log.warning("broker_restore_repeated", stream=stream, problem=str(error))
                with contextlib.suppress(ApiError, Unavailable):
                    await self._api.call(f"STREAM.DELETE.{stream}")
                await asyncio.sleep(ASK_S)
            else:
                return

    async def _restore(self, stream: str, path: Path, size: int) -> None:
        with path.open("rb") as file:
            head = snapshot_file.read(file)
            assert isinstance(head, Head)
            ours = self._topology.unlimited(stream, "")
            config = head.config | {key: ours[key] for key in ("num_replicas", "storage")}
            if head.by_message:
                await self._publish_all(config, file, size)
                return await self._forget(stream, head)
            # Without its consumers, a stream of interest would drop its messages.
            of_interest = config["retention"] == "interest"
            first = config | {"retention": "limits"} if of_interest else config
            request = {"config": first, "state": head.state}
            inbox = (await self._api.call(f"STREAM.RESTORE.{stream}", request))["deliver_subject"]
            while isinstance(frame := snapshot_file.read(file), Chunk):
                for start in range(0, len(frame.data), PIECE_BYTES):
                    await self._send(inbox, frame.data[start : start + PIECE_BYTES])
                self._say("broker_restoring", stream=stream, percent=100 * file.tell() // size)
            await self._send(inbox, b"")
            await self._until_replicated(stream, ())
            for name, consumer in head.consumers.items():
                await self._ensure_consumer(stream, name, consumer)
            await self._until_replicated(stream, tuple(head.consumers))
            if of_interest:
                await self._api.call(f"STREAM.UPDATE.{stream}", config)
            last = head.state["last_seq"]
            while isinstance(frame, Late | Reached):
                if stream == OWNERSHIP:  # its sequences are stored elsewhere, so they must not move
                    await self._advance(last, frame.sequence - isinstance(frame, Late))
                if isinstance(frame, Late):
                    await self._api.ask(frame.subject, frame.body, headers=self._headers(frame))
                last, frame = frame.sequence, snapshot_file.read(file)
        return await self._forget(stream, head)

    async def _publish_all(self, config: dict[str, Any], file: IO[bytes], size: int) -> None:
        """The messages keep their order, above each sequence that another stream may name."""
        stream = config["name"]
        start = file.tell()
        last = max((one.sequence for one in _messages(file)), default=0)
        await self._api.call(f"STREAM.CREATE.{stream}", config | {"first_seq": last + 1})
        await self._until_replicated(stream, ())
        file.seek(start)
        for one in _messages(file):
            if isinstance(one, Late):
                headers = self._headers(one)
                headers.pop(ID_HEADER, None)  # writes that were days apart would look like repeats
                await self._api.ask(one.subject, one.body, headers=headers)
            self._say("broker_restoring", stream=stream, percent=100 * file.tell() // size)

    def _headers(self, late: Late) -> dict[str, str]:
        """A lease of an older backup has no time of its own, so it gets that of its copy."""
        assert self._plan is not None
        if not names.is_lease(late.subject):
            return dict(late.headers)
        return {names.WRITTEN_AT: _leases_copied_at(self._plan).isoformat()} | late.headers

    async def _forget(self, stream: str, head: Head) -> None:
        for subject in head.forget:
            await self._api.call(f"STREAM.PURGE.{stream}", {"filter": subject})

    async def _ensure_consumer(self, stream: str, name: str, config: dict[str, Any]) -> None:
        """Create a durable unless the snapshot has brought it, which a cluster shows late."""
        deadline = time.monotonic() + CONSUMER_S
        while time.monotonic() < deadline:
            with contextlib.suppress(ApiError, Unavailable):
                await self._api.call(f"CONSUMER.INFO.{stream}.{name}", wait_s=ASK_S)
                return
            await asyncio.sleep(LOOK_S)
        request = {"stream_name": stream, "config": config, "action": "create"}
        await self._api.call(f"CONSUMER.CREATE.{stream}.{name}", request)

    async def _until_replicated(self, stream: str, durables: tuple[str, ...]) -> None:
        """A cluster confirms a restore before the stream has its leader, replicas and consumers."""
        verbs = [f"STREAM.INFO.{stream}", *(f"CONSUMER.INFO.{stream}.{c}" for c in durables)]
        deadline = time.monotonic() + WAIT_S
        while verbs:
            with contextlib.suppress(ApiError, Unavailable):
                cluster = (await self._api.call(verbs[0], wait_s=ASK_S)).get("cluster")
                if cluster is None or cluster.get("leader"):
                    deadline = time.monotonic() + WAIT_S
                    if all(one["current"] for one in (cluster or {}).get("replicas", ())):
                        del verbs[0]
                        continue
            if time.monotonic() > deadline:
                raise Unavailable(f"the restored stream {stream} has no leader")
            self._say("broker_restoring", stream=stream, note="its replicas catch up")
            await asyncio.sleep(LOOK_S)

    async def _send(self, inbox: str, piece: bytes) -> None:
        if answer := (await self._api.connection.request(inbox, piece, wait_s=WAIT_S)).data:
            decoded(answer)

    async def _advance(self, last: int, through: int) -> None:
        while last < through:
            last = (await self._api.ask(PROBE, b"", headers={TTL: "60"}))["seq"]

    async def _info(self, stream: str) -> dict[str, Any] | None:
        try:
            return await self._api.call(f"STREAM.INFO.{stream}")
        except ApiError as error:
            if error.code == STREAM_MISSING:
                return None
            raise

    def _say(self, event: str, **fields: object) -> None:
        if time.monotonic() - self._said >= SAY_S:
            self._said = time.monotonic()
            log.warning(event, **fields)


def _leases_copied_at(plan: Plan) -> datetime:
    """A backup is dated at its end, which may be minutes after this."""
    ends = {copy.stream: copy.at for copy in plan.streams}
    return plan.created - (max(ends.values()) - ends[OWNERSHIP])


def _messages(file: IO[bytes]) -> Iterator[Late | Reached]:
    while isinstance(frame := snapshot_file.read(file), Late | Reached):
        yield frame
