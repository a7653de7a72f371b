"""Puts the streams of a backup into an empty broker, while the fleet's other nodes wait.

The restoring node creates the stream MARKER, and deletes it when it is done. The others wait while
it exists. A new cluster may not be able to create a stream yet. So before MARKER exists, they ask
on the subject QUESTION, which the restoring node answers.

If several nodes have a backup, each tries to append its address to MARKER. The last message there
names the one that restores.
"""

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
    CONCURRENT_WRITE,
    STREAM_MISSING,
    WRONG_SEQUENCE,
    Api,
    ApiError,
    decoded,
    timestamp,
)
from crewlet.broker.jetstream.wire.connection import NoResponders
from crewlet.broker.jetstream.wire.subscription import NatsMessage, Subscriber
from crewlet.broker.snapshots import MANIFEST_FILE, RestoreManifest, file_of
from crewlet.errors import BrokerRefused

MARKER: Final = "CREWLET_RESTORE"
LOCK_SUBJECT: Final = "crewlet.RESTORE.marker"
QUESTION: Final = "crewlet.RESTORE.running"
ASK_TIMEOUT_S: Final = 1.0
CONSUMER_VISIBLE_S: Final = 3.0
POLL_S: Final = 0.05
LOG_EVERY_S: Final = 5.0
WAIT_S: Final = 20.0
TRIES: Final = 5
PIECE_BYTES: Final = 16 * 1024
"""The size of the pieces in which a snapshot is sent.

They are small, because the server gives up a restore if storing one piece takes five seconds.
"""

log = structlog.get_logger(__name__)


class Restore:
    """One node's part in a restore, at its start.

    `folder` is where `crewlet restore` leaves the streams. If it has no manifest, this node
    restores nothing.
    """

    def __init__(self, api: Api, topology: Topology, folder: Path | None) -> None:
        self._api = api
        self._topology = topology
        self._folder = folder
        self._manifest: RestoreManifest | None = None
        self._answering: list[Subscriber] = []
        self._address = f"{QUESTION}.{secrets.token_hex(8)}"
        self._logged_at = time.monotonic()

    def announce(self) -> None:
        """If this node has a restore to do, begin to answer other nodes' questions about it.

        Call this as soon as the client is connected.
        """
        if self._folder is not None and (self._folder / MANIFEST_FILE).exists():
            self._manifest = msgspec.json.decode(
                (self._folder / MANIFEST_FILE).read_bytes(), type=RestoreManifest
            )
            subjects = (QUESTION, self._address)
            self._answering = [
                self._api.connection.add_subscriber(one, self._answer) for one in subjects
            ]

    def _answer(self, question: NatsMessage) -> None:
        self._api.connection.send(question.reply, b"yes")

    async def run(self) -> None:
        """Do the restore, if there is one, and delete its folder.

        Raises BrokerRefused and Unavailable. After either, it can be called again.
        """
        if self._manifest is None or self._folder is None:
            return
        if await self._begin(self._manifest):
            await self._restore_all(self._manifest, self._folder)
        (self._folder / MANIFEST_FILE).unlink()
        await asyncio.to_thread(shutil.rmtree, self._folder)
        for subscriber in self._answering:
            self._api.connection.drop(subscriber)
        self._manifest = None

    async def wait_for_another(self) -> None:
        """Return when no other node restores."""
        while self._manifest is None and await self._is_running():
            self._log_progress("broker_waits_for_restore", note="keep the restored node running")
            await asyncio.sleep(ASK_TIMEOUT_S)

    async def _is_running(self) -> bool:
        """Whether another node is restoring: MARKER exists, or a node answers QUESTION."""
        marker, seats = await asyncio.gather(self._info(MARKER), self._info(names.AGENT))
        # The seats' stream is restored last. If it exists and MARKER does not, no restore runs.
        if marker is not None or seats is not None:
            return marker is not None
        with contextlib.suppress(Unavailable):
            await self._api.connection.request(QUESTION, wait_s=ASK_TIMEOUT_S)
            return True
        return False

    async def _begin(self, manifest: RestoreManifest) -> bool:
        """Lock the restore, waiting while another node has it. Return whether to restore.

        False means that another node has done it, or that the broker already has this backup's
        history and newer data.
        """
        waited = False
        while True:
            # Read this before the marker. If there is then no marker, none of these streams is from
            # a running restore.
            filled = await self._streams_with_messages()
            if (marker := await self._info(MARKER)) is None:
                restored = waited and await self._info(names.AGENT)
                if restored or not await self._needs_restore(manifest, filled):
                    return False
                await self._topology.ensure(self._topology.unlimited(MARKER, LOCK_SUBJECT))
            elif await self._take_lock(marker["state"]["last_seq"]):
                break
            else:
                waited = True
                self._log_progress(
                    "broker_waits_for_restore", note="keep the restored node running"
                )
                await asyncio.sleep(ASK_TIMEOUT_S)
        for stream in await our_streams(self._api):  # those of a restore that was cut off
            if stream != MARKER:
                await self._api.call(f"STREAM.DELETE.{stream}", wait_s=WAIT_S)
        return True

    async def _streams_with_messages(self) -> list[str]:
        """Return the names of crewlet's streams that have messages."""
        found = [one async for one in self._api.pages("STREAM.LIST", "streams")]
        filled = (one["config"]["name"] for one in found if one["state"]["messages"])
        return sorted(name for name in filled if name.startswith(OURS))

    async def _needs_restore(self, manifest: RestoreManifest, filled: list[str]) -> bool:
        """Return True for an empty broker, and False for one that continues the backup's history.

        Raises BrokerRefused if it has any other data.
        """
        if (seats := await self._info(names.AGENT)) is None:
            if not filled:
                return True
            what = f"data in {', '.join(filled)}"
        elif timestamp(seats["created"]) > manifest.created and not await self._has_logs(manifest):
            what = "streams that were made after the backup"
        else:
            log.warning("restore_kept_the_broker", note="it is newer than the backup")
            return False
        raise BrokerRefused(
            f"the broker has {what}, and a restore overwrites nothing. To lose all that the "
            "broker holds, stop all nodes, empty the broker and start this node first. To keep it "
            f"and go without the backup, move away {self._folder} and the folder `state` beside it"
        )

    async def _take_lock(self, last: int) -> bool:
        """Append this node's address to MARKER, and return whether this node has the restore now.

        `last` is the sequence of MARKER's last message. If the node named there still runs, it
        keeps the restore.
        """
        try:
            if last:
                holder = await self._api.call(f"STREAM.MSG.GET.{MARKER}", {"seq": last})
                owner = base64.b64decode(holder["message"]["data"]).decode()
                if owner == self._address or await self._is_connected(owner):
                    return owner == self._address
            expected = {"Nats-Expected-Last-Sequence": str(last)}
            await self._api.ask(LOCK_SUBJECT, self._address.encode(), headers=expected)
        except NoResponders:  # that node has ended the restore meanwhile
            return False
        except ApiError as error:
            if error.code not in (STREAM_MISSING, WRONG_SEQUENCE, CONCURRENT_WRITE):
                raise
            return False
        return True

    async def _is_connected(self, address: str) -> bool:
        try:
            await self._api.connection.request(address, wait_s=ASK_TIMEOUT_S)
        except Unavailable as error:  # a slow node still restores
            return not isinstance(error, NoResponders)
        return True

    async def _has_logs(self, manifest: RestoreManifest) -> bool:
        """Whether the broker has one of the backup's state logs, known by its identity."""
        configs = [one["config"] async for one in self._api.pages("STREAM.LIST", "streams")]
        return any(one.get("metadata", {}).get(IDENTITY_KEY) in manifest.logs for one in configs)

    async def _restore_all(self, manifest: RestoreManifest, folder: Path) -> None:
        # The seats' stream comes last. So a node that finds it, and no marker, knows that all are
        # there.
        for copy in sorted(manifest.streams, key=lambda one: one.stream == names.AGENT):
            await self._restore_with_retries(copy.stream, file_of(folder, copy.stream), copy.bytes)
        await self._api.call(f"STREAM.DELETE.{MARKER}")
        log.warning(
            "broker_restored",
            backup=manifest.created.isoformat(timespec="seconds"),
            streams=len(manifest.streams),
            note="tokens that were revoked and people who were disabled since are valid again",
        )

    async def _restore_with_retries(self, stream: str, path: Path, size: int) -> None:
        """Restore one stream, with up to TRIES attempts.

        A new cluster may change the stream's leader meanwhile, which aborts its restore.
        """
        for left in reversed(range(TRIES)):
            try:
                await self._restore(stream, path, size)
            except (ApiError, Unavailable) as error:
                if not left:
                    raise BrokerRefused(f"the broker cannot restore {stream}: {error}") from error
                log.warning("broker_restore_repeated", stream=stream, problem=str(error))
                with contextlib.suppress(ApiError, Unavailable):
                    await self._api.call(f"STREAM.DELETE.{stream}")
                await asyncio.sleep(ASK_TIMEOUT_S)
            else:
                return

    async def _restore(self, stream: str, path: Path, size: int) -> None:
        """Restore one stream from its file: the snapshot, its consumers, then later messages.

        The file has a `Head`, the server's snapshot in `Chunk`s, and then a `Late` frame for each
        message that was stored while the snapshot was made. A `Reached` frame has no message, only
        a sequence number that the stream must reach.
        """
        with path.open("rb") as file:
            head = snapshot_file.read(file)
            assert isinstance(head, Head)
            own_config = self._topology.unlimited(stream, "")
            config = head.config | {key: own_config[key] for key in ("num_replicas", "storage")}
            if head.by_message:
                await self._publish_all(config, file, size)
                return await self._purge_left_out(stream, head)
            # With `interest` retention a stream drops messages that no consumer needs. So it gets
            # that only once its consumers are back.
            of_interest = config["retention"] == "interest"
            first = config | {"retention": "limits"} if of_interest else config
            request = {"config": first, "state": head.state}
            inbox = (await self._api.call(f"STREAM.RESTORE.{stream}", request))["deliver_subject"]
            while isinstance(frame := snapshot_file.read(file), Chunk):
                for start in range(0, len(frame.data), PIECE_BYTES):
                    await self._send(inbox, frame.data[start : start + PIECE_BYTES])
                self._log_progress(
                    "broker_restoring", stream=stream, percent=100 * file.tell() // size
                )
            await self._send(inbox, b"")
            await self._until_replicated(stream, ())
            for name, consumer in head.consumers.items():
                await self._ensure_consumer(stream, name, consumer)
            await self._until_replicated(stream, tuple(head.consumers))
            if of_interest:
                await self._api.call(f"STREAM.UPDATE.{stream}", config)
            last = head.state["last_seq"]
            while isinstance(frame, Late | Reached):
                # Sequence numbers of this stream are stored elsewhere, so gaps are filled to give
                # each message its old number.
                if stream == OWNERSHIP:
                    # A `Late` message takes its sequence itself, so the filling stops before it.
                    await self._fill_gap(last, frame.sequence - isinstance(frame, Late))
                if isinstance(frame, Late):
                    await self._api.ask(frame.subject, frame.body, headers=self._headers(frame))
                last, frame = frame.sequence, snapshot_file.read(file)
        return await self._purge_left_out(stream, head)

    async def _publish_all(self, config: dict[str, Any], file: IO[bytes], size: int) -> None:
        """Create the stream, and publish the file's messages in their order.

        They are numbered from above the old last sequence, so that no number that is stored
        elsewhere names a wrong message.
        """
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
            self._log_progress("broker_restoring", stream=stream, percent=100 * file.tell() // size)

    def _headers(self, late: Late) -> dict[str, str]:
        """Return the headers with which a message is published again.

        A lease needs the time of its first write. If the backup lacks that, it gets the time of its
        copy.
        """
        assert self._manifest is not None
        if not names.is_lease(late.subject):
            return dict(late.headers)
        return {names.WRITTEN_AT: _leases_copied_at(self._manifest).isoformat()} | late.headers

    async def _purge_left_out(self, stream: str, head: Head) -> None:
        """Purge the subjects that the backup has, but that a restore must leave out."""
        for subject in head.forget:
            await self._api.call(f"STREAM.PURGE.{stream}", {"filter": subject})

    async def _ensure_consumer(self, stream: str, name: str, config: dict[str, Any]) -> None:
        """Create a durable consumer, unless the snapshot has brought it.

        A cluster shows such a consumer only after a moment, so this first looks for it for a while.
        """
        deadline = time.monotonic() + CONSUMER_VISIBLE_S
        while time.monotonic() < deadline:
            with contextlib.suppress(ApiError, Unavailable):
                await self._api.call(f"CONSUMER.INFO.{stream}.{name}", wait_s=ASK_TIMEOUT_S)
                return
            await asyncio.sleep(POLL_S)
        request = {"stream_name": stream, "config": config, "action": "create"}
        await self._api.call(f"CONSUMER.CREATE.{stream}.{name}", request)

    async def _until_replicated(self, stream: str, durables: tuple[str, ...]) -> None:
        """Wait until the stream and these consumers have a leader and current replicas.

        A cluster confirms a restore before that.
        """
        verbs = [f"STREAM.INFO.{stream}", *(f"CONSUMER.INFO.{stream}.{c}" for c in durables)]
        deadline = time.monotonic() + WAIT_S
        while verbs:
            with contextlib.suppress(ApiError, Unavailable):
                cluster = (await self._api.call(verbs[0], wait_s=ASK_TIMEOUT_S)).get("cluster")
                if cluster is None or cluster.get("leader"):
                    deadline = time.monotonic() + WAIT_S
                    if all(one["current"] for one in (cluster or {}).get("replicas", ())):
                        del verbs[0]
                        continue
            if time.monotonic() > deadline:
                raise Unavailable(f"the restored stream {stream} has no leader")
            self._log_progress("broker_restoring", stream=stream, note="its replicas catch up")
            await asyncio.sleep(POLL_S)

    async def _send(self, inbox: str, piece: bytes) -> None:
        """Send one piece of a snapshot to the server's subject `inbox`. Raise if it is refused."""
        if answer := (await self._api.connection.request(inbox, piece, wait_s=WAIT_S)).data:
            decoded(answer)  # only to raise ApiError for a refusal

    async def _fill_gap(self, last: int, through: int) -> None:
        """Publish short-lived filler messages until the stream's last sequence is `through`."""
        while last < through:
            last = (await self._api.ask(PROBE, b"", headers={TTL: "60"}))["seq"]

    async def _info(self, stream: str) -> dict[str, Any] | None:
        try:
            return await self._api.call(f"STREAM.INFO.{stream}")
        except ApiError as error:
            if error.code == STREAM_MISSING:
                return None
            raise

    def _log_progress(self, event: str, **fields: object) -> None:
        """Log progress, at most every LOG_EVERY_S."""
        if time.monotonic() - self._logged_at >= LOG_EVERY_S:
            self._logged_at = time.monotonic()
            log.warning(event, **fields)


def _leases_copied_at(manifest: RestoreManifest) -> datetime:
    """Return when the leases were copied, which may be minutes before the backup's own time."""
    ends = {copy.stream: copy.at for copy in manifest.streams}
    return manifest.created - (max(ends.values()) - ends[OWNERSHIP])


def _messages(file: IO[bytes]) -> Iterator[Late | Reached]:
    while isinstance(frame := snapshot_file.read(file), Late | Reached):
        yield frame
