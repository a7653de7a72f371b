"""Copies the streams of a running fleet with the server's own snapshots.

A snapshot is not of one instant: the server fixes its last sequence first, and reads the messages
afterwards. A key that is overwritten meanwhile, such as the budget of a working seat, is in it with
neither value. So the "late" messages after that sequence are copied too, until no more are left.
"""

import asyncio
import contextlib
import secrets
from collections.abc import AsyncGenerator, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.coordination.store import CHANNELS, RUNS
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
CATCH_UP_ROUNDS: Final = 300
"""On a busy node, few rounds are without a change. The first such round is the last."""

_WAITS: Final = tuple(names.bucket(names.log_of(one)) for one in (CHANNELS, RUNS))
"""The streams of what tasks wait for: their questions to colleagues, and their runs."""

_CAUGHT_UP: Final = (names.AGENT, OWNERSHIP, names.NOTIFICATIONS, names.AGENT, *_WAITS)
"""One round of `_catch_up`. It has the mailboxes twice: the first time for a message that is
settled and deleted right after the ledger is read, and the second for what its turn has sent."""

_COPIED_FIRST: Final = (names.ATTEMPTS, OWNERSHIP, names.NOTIFICATIONS, names.AGENT, *_WAITS)
"""These streams record that work is done, by a row or by deleting its message. They are copied
before the work's results, so a restore may repeat work done during the backup, but skips none.
The streams of the tables with `backup="first"` come before these."""

_CONDITION_HEADERS: Final = ("Nats-Expected-", "Nats-Batch-")
"""Headers that only applied to the original write. They are not copied."""


class _LeftOut(NamedTuple):
    """The subjects of one stream that a restore leaves out, and those that no backup has."""

    not_restored: tuple[str, ...]
    never: tuple[str, ...]


@dataclass
class _Reader:
    """The consumer that reads a stream's late messages, and how many it has `delivered`."""

    name: str
    delivered: int = 0


@dataclass
class _Copy:
    """A stream's file so far. It lacks the messages from the sequence `start` on.

    `began_at` is the stream's last sequence when the copy began.
    """

    stream: str
    retention: str
    path: Path
    never: tuple[str, ...]
    messages: int
    began_at: int
    start: int
    reader: _Reader | None = None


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
        unsealed: dict[str, _Copy] = {}
        copied_at: dict[str, datetime] = {}
        for stream in streams:
            left_out = _LeftOut(
                _subjects(tables, stream, "not_restored"), _subjects(tables, stream, "never")
            )
            try:
                copy = await _copy(api, stream, file_of(folder, stream), left_out)
            except (ApiError, Unavailable) as error:
                if missing is None:
                    raise
                await our_streams(api)  # raises if the fault is the broker's and not this stream's
                await asyncio.to_thread(file_of(folder, stream).unlink, missing_ok=True)
                missing[stream] = str(error)
                continue
            await _close_reader(api, copy)
            if stream not in _CAUGHT_UP:
                yield await _sealed(copy, datetime.now(UTC))
                continue
            unsealed[stream] = copy
            copied_at[stream] = datetime.now(UTC)
            if stream == _WAITS[-1]:
                is_settled = await _catch_up(api, unsealed)
                for one in unsealed.values():
                    await _close_reader(api, one)
                if not is_settled:
                    _note_unsettled(missing)
                copied_at = dict.fromkeys(unsealed, datetime.now(UTC))
        if OWNERSHIP in unsealed:
            # Streams that were copied later may name newer revisions of leases. The last revision
            # is stored, so that a lease taken after a restore gets a higher one.
            await _write(unsealed[OWNERSHIP].path, [Reached(await _last_of(api, OWNERSHIP))])
        for stream, copy in unsealed.items():
            yield await _sealed(copy, copied_at[stream])


async def _catch_up(api: Api, copies: dict[str, _Copy]) -> bool:
    """Append the late messages of these streams, until `_WAITS` are unchanged during a round.

    A task that waits is in its run's row, and before and after that in a message. It moves both
    ways, so with any order of the copies it could be in neither, and would never go on. A round
    takes milliseconds. Return False if each has had a change.
    """
    watched = [one for one in _WAITS if one in copies]
    failures = 0
    for left in reversed(range(CATCH_UP_ROUNDS)):
        try:
            before = [await _last_of(api, one) for one in watched]
            for stream in filter(copies.__contains__, _CAUGHT_UP):
                await _copy_late(api, copies[stream])
            if [await _last_of(api, one) for one in watched] == before:
                return True
        except ApiError, Unavailable:
            failures += 1
            if failures == TRIES or not left:
                raise
    return False


def _note_unsettled(missing: dict[str, str] | None) -> None:
    """The copies are kept, because only a task that has moved in the last round is at risk."""
    problem = "tasks began and ceased to wait faster than they could be copied; try again"
    if missing is None:
        raise Unavailable(problem)
    missing["the tasks whose wait has just ended"] = problem


async def _last_of(api: Api, stream: str) -> int:
    return int((await api.call(f"STREAM.INFO.{stream}"))["state"]["last_seq"])


async def _sealed(copy: _Copy, at: datetime) -> StreamCopy:
    size, digest = await asyncio.to_thread(snapshot_file.seal, copy.path)
    return StreamCopy(stream=copy.stream, at=at, messages=copy.messages, bytes=size, sha256=digest)


async def _write(path: Path, frames: list[Frame]) -> None:
    await asyncio.to_thread(snapshot_file.append, path, frames)


async def _copy(api: Api, stream: str, path: Path, left_out: _LeftOut) -> _Copy:
    """Copy a stream to `path`.

    It takes up to TRIES tries, because a snapshot fails if a consumer of the stream ends meanwhile.
    """
    for _ in range(TRIES - 1):
        with contextlib.suppress(ApiError, Unavailable):
            return await _copy_once(api, stream, path, left_out)
    return await _copy_once(api, stream, path, left_out)


async def _copy_once(api: Api, stream: str, path: Path, left_out: _LeftOut) -> _Copy:
    """Make one attempt to copy a stream to `path`.

    The server's snapshot is used, unless the stream has subjects that must never be in a backup. It
    is then copied message by message.
    """
    await asyncio.to_thread(path.unlink, missing_ok=True)
    forget = left_out.not_restored
    for subject in left_out.never:
        info = await api.call(f"STREAM.INFO.{stream}", {"subjects_filter": subject})
        if info["state"].pop("subjects", None):  # the server's snapshot can leave nothing out
            await _write(path, [Head(info["config"], info["state"], forget, by_message=True)])
            state = info["state"]
            retention = info["config"]["retention"]
            last = state["last_seq"]
            copy = _Copy(stream, retention, path, left_out.never, state["messages"], last, start=1)
            await _copy_late(api, copy)
            return copy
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
    last = state["last_seq"]
    copy = _Copy(
        stream, config["retention"], path, left_out.never, state["messages"], last, last + 1
    )
    if config["max_msgs_per_subject"] > 0 or stream == names.AGENT:
        await _copy_late(api, copy)
    elif stream == names.EVENTS:  # an erasure may have replaced a pack meanwhile
        await _copy_late(api, copy, topics.PACK_RESTS)
    return copy


async def _config_of(api: Api, stream: str, consumer: str) -> dict[str, Any]:
    """Return a configuration that recreates the consumer at its first unacknowledged message.

    It is stored too, because a cluster's snapshot sometimes lacks the consumers, without an error.
    """
    info = await api.call(f"CONSUMER.INFO.{stream}.{consumer}")
    config: dict[str, Any] = info["config"]
    start = max(info["ack_floor"]["stream_seq"] + 1, config.get("opt_start_seq", 0))
    return config | {"deliver_policy": "by_start_sequence", "opt_start_seq": start}


async def _open_reader(api: Api, copy: _Copy, only: str) -> _Reader:
    stream = copy.stream
    name = f"{names.PROBE_PREFIX}{secrets.token_hex(8)}"
    config = {
        "name": name,
        "deliver_policy": "by_start_sequence",
        "opt_start_seq": copy.start,
        "filter_subject": only,
        "ack_policy": "none",
        "mem_storage": True,
        # 0 means as many as the stream has, which a cluster demands for any other retention.
        "num_replicas": 1 if copy.retention == "limits" else 0,
        "inactive_threshold": int(SILENCE_S) * SECOND,
    }
    await api.call(f"CONSUMER.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})
    return _Reader(name)


async def _close_reader(api: Api, copy: _Copy) -> None:
    reader, copy.reader = copy.reader, None
    if reader is not None:
        with contextlib.suppress(ApiError, Unavailable):  # it then ends after SILENCE_S
            await api.call(f"CONSUMER.DELETE.{copy.stream}.{reader.name}")


async def _copy_late(api: Api, copy: _Copy, only: str = "") -> None:
    """Append the messages that the copy lacks, except the subjects `never`, and move its `start`.

    `only` is a pattern that they must match. The copy's `reader` stays open for the next call: a
    cluster takes so long to make one that no round of `_catch_up` would be without a change.
    """
    stream = copy.stream
    omitted = tuple(subject.removesuffix(">") for subject in copy.never)
    reader = copy.reader or await _open_reader(api, copy, only)
    copy.reader = None  # after a failure it may be ahead of the file, and must not be used again
    last = await _last_of(api, stream)
    request: dict[str, Any] = {"batch": LATE_BATCH, "max_bytes": LATE_BYTES, "no_wait": True}
    subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{reader.name}"
    unanswered = 0
    for _ in range(LATE_BATCHES):
        late: list[Late] = []
        with _inbox(api) as (inbox, deliveries):
            api.connection.send(subject, msgspec.json.encode(request), inbox)
            while len(late) < LATE_BATCH and not status(message := await _next(deliveries, stream)):
                reader.delivered += 1
                late.append(_late_frame(message, reader.delivered, copy))
        await _write(copy.path, [one for one in late if not one.subject.startswith(omitted)])
        copy.start = late[-1].sequence + 1 if late else copy.start
        if status(message) in ("404", "408"):  # the reader had no further message
            if await _has_reached(api, copy, last, only):
                copy.reader = reader
                return
            await asyncio.sleep(EARLY_PAUSE_S)
        if status(message) == "503":  # the cluster does not know the way to the consumer yet
            unanswered += 1
            if unanswered > EARLY_PULLS:
                raise Unavailable(f"no server answers for {stream}; try again later")
            await asyncio.sleep(EARLY_PAUSE_S)
    raise Unavailable(f"{stream} changes faster than it can be copied; try again later")


async def _has_reached(api: Api, copy: _Copy, last: int, only: str) -> bool:
    """Whether the copy lacks no message up to `last`.

    This asks the stream's leader, because the reader may be on a server that lags.
    """
    if copy.start > last:
        return True
    lacked = await api.message(copy.stream, {"seq": copy.start, "next_by_subj": only or ">"})
    return lacked is None or lacked.sequence > last


def _late_frame(message: NatsMessage, number: int, copy: _Copy) -> Late:
    """Return the frame for a delivery. Raises Unavailable unless it is delivery `number`."""
    receipt = receipts.read(message.reply)
    if receipt is None or receipt.turn != number:
        raise Unavailable("a message was lost on its way into the backup")
    headers = {k: v for k, v in message.headers.items() if not k.startswith(_CONDITION_HEADERS)}
    if names.is_lease(message.subject):
        headers.setdefault(names.WRITTEN_AT, receipts.stored_at(message.reply).isoformat())
    # A purge is no message, so the copy would keep an erased value beneath its replacement.
    if copy.stream == OWNERSHIP and receipt.sequence > copy.began_at:
        headers[names.ROLLUP] = "sub"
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
