"""Copies the streams of a running fleet with the server's own snapshots.

A snapshot is not of one instant: the server fixes its last sequence first, and reads the messages
afterwards. A key that is overwritten meanwhile, such as the budget of a working seat, is in it with
neither value. So the "late" messages after that sequence are copied too, until no more are left.
"""

import asyncio
import contextlib
import secrets
from collections.abc import AsyncGenerator, Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.backups import snapshot_file
from crewlet.broker.jetstream.backups.snapshot_file import Chunk, Frame, Head, Late, Reached
from crewlet.broker.jetstream.rewind import STREAM as OWNERSHIP
from crewlet.broker.jetstream.state_logs.follower import EARLY_PAUSE_S, EARLY_PULLS
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.api import Api, ApiError, as_port_errors
from crewlet.broker.jetstream.wire.subscription import NatsMessage, status
from crewlet.broker.snapshots import StreamCopy, file_of

OURS: Final = ("CREWLET_", "KV_crewlet_")
SILENCE_S: Final = 30.0
TRIES: Final = 3
CHUNK_BYTES: Final = 128 * 1024
WINDOW_BYTES: Final = 2**20
"""The most bytes of a snapshot in flight. More would delay the renewal of a lease."""
LATE_BATCH: Final = 1000
LATE_BYTES: Final = 16 * 2**20
LATE_BATCHES: Final = 1000

_COPIED_FIRST: Final = (names.ATTEMPTS, OWNERSHIP, names.NOTIFICATIONS, names.AGENT)
"""These streams record that work is done, by a row or by deleting its message. They are copied
before the work's results, so a restore may repeat work done during the backup, but skips none.
The streams of the tables with `backup="first"` come before these."""

_CONDITION_HEADERS: Final = ("Nats-Expected-", "Nats-Batch-")
"""Headers that only applied to the original write. They are not copied."""


class _LeftOut(NamedTuple):
    """The subjects of one stream that a restore leaves out, and those that no backup has."""

    not_restored: tuple[str, ...]
    never: tuple[str, ...]


def _stream_of(table: StoreTable[Any]) -> str:
    return names.bucket(names.log_of(table.bucket))


def _subjects(tables: Sequence[StoreTable[Any]], stream: str, backup: str) -> tuple[str, ...]:
    chosen = (one for one in tables if one.backup == backup and _stream_of(one) == stream)
    return tuple(names.keys_beginning(one.bucket, one.stored_key()) for one in chosen)


def _copy_order(stream: str) -> tuple[int, int, str]:
    """Return the sort key that gives the order in which streams are copied.

    The order is `_COPIED_FIRST`, the state logs, the rest. So a blob that a log refers to, and
    the record of how far the log was trimmed, are at least as new as the log's copy.
    """
    if stream in _COPIED_FIRST:
        return 0, _COPIED_FIRST.index(stream), stream
    return 1, not stream.endswith("_LOG"), stream


async def our_streams(api: Api) -> list[str]:
    stream_names = [name async for name in api.pages("STREAM.NAMES", "streams")]
    return sorted((name for name in stream_names if name.startswith(OURS)), key=_copy_order)


async def snapshot(
    api: Api,
    folder: Path,
    *,
    events: bool,
    tables: Sequence[StoreTable[Any]],
    missing: dict[str, str] | None = None,
) -> AsyncGenerator[StreamCopy]:
    """Copy each stream into a file in `folder`, and yield its description when it is complete.

    The stream of events is copied only with `events`. `tables` say which rows a backup or a restore
    leaves out. If `missing` is given, a stream that cannot be copied is noted there with the
    reason, and the others are still copied.
    """
    with as_port_errors():
        streams = [one for one in await our_streams(api) if events or one != names.EVENTS]
        first = {_stream_of(table) for table in tables if table.backup == "first"}
        streams.sort(key=lambda stream: stream not in first)
        leases = None
        for stream in streams:
            left_out = _LeftOut(
                _subjects(tables, stream, "not_restored"), _subjects(tables, stream, "never")
            )
            try:
                messages = await _copy(api, stream, file_of(folder, stream), left_out)
            except (ApiError, Unavailable) as error:
                if missing is None:
                    raise
                await our_streams(api)  # raises if the fault is the broker's and not this stream's
                await asyncio.to_thread(file_of(folder, stream).unlink, missing_ok=True)
                missing[stream] = str(error)
                continue
            if stream == OWNERSHIP:
                leases = messages, datetime.now(UTC)
            else:
                yield await _sealed(folder, stream, messages, datetime.now(UTC))
        if leases is not None:
            # Streams that were copied later may name newer revisions of leases. The last revision
            # is stored, so that a lease taken after a restore gets a higher one.
            last = (await api.call(f"STREAM.INFO.{OWNERSHIP}"))["state"]["last_seq"]
            await _write(file_of(folder, OWNERSHIP), [Reached(last)])
            yield await _sealed(folder, OWNERSHIP, *leases)


async def _sealed(folder: Path, stream: str, messages: int, at: datetime) -> StreamCopy:
    size, digest = await asyncio.to_thread(snapshot_file.seal, file_of(folder, stream))
    return StreamCopy(stream=stream, at=at, messages=messages, bytes=size, sha256=digest)


async def _write(path: Path, frames: list[Frame]) -> None:
    await asyncio.to_thread(snapshot_file.append, path, frames)


async def _copy(api: Api, stream: str, path: Path, left_out: _LeftOut) -> int:
    """Copy a stream, and return its number of messages.

    It takes up to TRIES tries, because a snapshot fails if a consumer of the stream ends meanwhile.
    """
    for _ in range(TRIES - 1):
        with contextlib.suppress(ApiError, Unavailable):
            return await _copy_once(api, stream, path, left_out)
    return await _copy_once(api, stream, path, left_out)


async def _copy_once(api: Api, stream: str, path: Path, left_out: _LeftOut) -> int:
    """Make one attempt to copy a stream to `path`, and return its number of messages.

    The server's snapshot is used, unless the stream has subjects that must never be in a backup. It
    is then copied message by message.
    """
    await asyncio.to_thread(path.unlink, missing_ok=True)
    forget = left_out.not_restored
    for subject in left_out.never:
        info = await api.call(f"STREAM.INFO.{stream}", {"subjects_filter": subject})
        if info["state"].pop("subjects", None):  # the server's snapshot can leave nothing out
            await _write(path, [Head(info["config"], info["state"], forget, by_message=True)])
            await _copy_late(api, stream, 1, path, left_out.never)
            return int(info["state"]["messages"])
    consumers = [name async for name in api.pages(f"CONSUMER.NAMES.{stream}", "consumers")]
    durables = tuple(
        one for one in consumers if names.is_durable(one) or one.startswith(names.SOURCE_PREFIX)
    )
    configs = {name: await _config_of(api, stream, name) for name in durables}
    with _inbox(api) as (inbox, deliveries):
        request = {
            "deliver_subject": inbox,
            "no_consumers": not durables,
            "chunk_size": CHUNK_BYTES,
            "window_size": WINDOW_BYTES,
        }
        answer = await api.call(f"STREAM.SNAPSHOT.{stream}", request, SILENCE_S)
        config = answer["config"]
        state = answer["state"]
        await _write(path, [Head(config, state, forget, configs)])
        index = 0
        while (message := await _next(deliveries, stream)).data:
            index += 1
            if message.reply and not message.reply.endswith(f".{index}"):
                raise Unavailable(f"a piece of the snapshot of {stream} was lost")
            await _write(path, [Chunk(message.data)])
            if message.reply:
                api.connection.send(message.reply)
        if status(message) not in ("", "204"):
            raise Unavailable(f"the snapshot of {stream} failed: {dict(message.headers)}")
    if config["max_msgs_per_subject"] > 0 or stream == names.AGENT:
        await _copy_late(api, stream, state["last_seq"] + 1, path, left_out.never)
    elif stream == names.EVENTS:  # an erasure may have replaced a pack meanwhile
        await _copy_late(api, stream, state["last_seq"] + 1, path, (), topics.PACK_RESTS)
    return int(state["messages"])


async def _config_of(api: Api, stream: str, consumer: str) -> dict[str, Any]:
    """Return a configuration that recreates the consumer at its first unacknowledged message.

    It is stored too, because a cluster's snapshot sometimes lacks the consumers, without an error.
    """
    info = await api.call(f"CONSUMER.INFO.{stream}.{consumer}")
    config: dict[str, Any] = info["config"]
    start = max(info["ack_floor"]["stream_seq"] + 1, config.get("opt_start_seq", 0))
    return config | {"deliver_policy": "by_start_sequence", "opt_start_seq": start}


async def _copy_late(
    api: Api, stream: str, start: int, path: Path, never: Sequence[str], only: str = ""
) -> None:
    """Append the messages from the sequence `start` on to `path`, except the subjects `never`.

    `only` is a pattern that they must match.
    """
    omitted = tuple(subject.removesuffix(">") for subject in never)
    name = f"{names.PROBE_PREFIX}{secrets.token_hex(8)}"
    config = {
        "name": name,
        "deliver_policy": "by_start_sequence",
        "opt_start_seq": start,
        "filter_subject": only,
        "ack_policy": "none",
        "mem_storage": True,
        "num_replicas": 1,
        "inactive_threshold": int(SILENCE_S) * SECOND,
    }
    await api.call(f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})
    request: dict[str, Any] = {"batch": LATE_BATCH, "max_bytes": LATE_BYTES, "no_wait": True}
    subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}"
    delivered = 0
    unanswered = 0
    for _ in range(LATE_BATCHES):
        late: list[Late] = []
        with _inbox(api) as (inbox, deliveries):
            api.connection.send(subject, msgspec.json.encode(request), inbox)
            while len(late) < LATE_BATCH and not status(message := await _next(deliveries, stream)):
                delivered += 1
                late.append(_late_frame(message, delivered))
        await _write(path, [one for one in late if not one.subject.startswith(omitted)])
        if status(message) in ("404", "408"):  # the server had no further message
            await api.call(f"CONSUMER.DELETE.{stream}.{name}")
            return
        if status(message) == "503":  # the cluster does not know the way to the consumer yet
            unanswered += 1
            if unanswered > EARLY_PULLS:
                raise Unavailable(f"no server answers for {stream}; try again later")
            await asyncio.sleep(EARLY_PAUSE_S)
    raise Unavailable(f"{stream} changes faster than it can be copied; try again later")


def _late_frame(message: NatsMessage, number: int) -> Late:
    """Return the frame for a delivery. Raises Unavailable unless it is delivery `number`."""
    receipt = receipts.read(message.reply)
    if receipt is None or receipt.turn != number:
        raise Unavailable("a message was lost on its way into the backup")
    headers = {k: v for k, v in message.headers.items() if not k.startswith(_CONDITION_HEADERS)}
    if names.is_lease(message.subject):
        headers.setdefault(names.WRITTEN_AT, receipts.stored_at(message.reply).isoformat())
    return Late(receipt.sequence, message.subject, headers, message.data)


@contextlib.contextmanager
def _inbox(api: Api) -> Iterator[tuple[str, asyncio.Queue[NatsMessage]]]:
    deliveries: asyncio.Queue[NatsMessage] = asyncio.Queue()
    subscriber = api.connection.add_subscriber(api.connection.new_inbox(), deliveries.put_nowait)
    try:
        yield subscriber.subject, deliveries
    finally:
        api.connection.drop(subscriber)


async def _next(deliveries: asyncio.Queue[NatsMessage], stream: str) -> NatsMessage:
    try:
        async with asyncio.timeout(SILENCE_S):
            return await deliveries.get()
    except TimeoutError:
        raise Unavailable(f"the broker sent nothing of {stream} for {SILENCE_S:g} s") from None
