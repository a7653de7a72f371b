"""Reads what a stream has stored since a reader's last visit, and notices if it has gone back."""

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Final

import msgspec

from crewlet.broker.coordination.store import Bucket, Entry
from crewlet.broker.erasing import Extent
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.header_reader import consumer_of
from crewlet.broker.jetstream.packs.format import POSITIONS_PER_MESSAGE
from crewlet.broker.jetstream.wire.api import (
    STREAM_MISSING,
    Api,
    ApiError,
    StreamMessage,
    as_port_errors,
    timestamp,
)
from crewlet.broker.jetstream.wire.subscription import NatsMessage

MAX_SINGLE_READS: Final = 64
"""Up to so many messages are read one by one, which costs less than a consumer."""

PAGE_SIZE: Final = 200
PAGE_BYTES: Final = 1024 * 1024
SILENT_S: Final = 2.0


async def extent_of(api: Api, bucket: Bucket | None, known: Extent) -> tuple[Extent, bool]:
    """Return the first and last position of the bucket's log, or without a bucket of the events.

    The flag is False if the positions up to `known` may have other contents now. Raises as `Api`
    does.
    """
    stream = names.EVENTS if bucket is None else names.bucket(names.log_of(bucket))
    slots = POSITIONS_PER_MESSAGE if bucket is None else 1  # the positions of one message
    try:
        state = (await api.call(f"STREAM.INFO.{stream}"))["state"]
    except ApiError as error:
        if error.code != STREAM_MISSING:
            raise
        return Extent(), not known.last
    last = state["last_seq"] and (state["last_seq"] + 1) * slots - 1
    now = Extent(state["first_seq"] * slots, last, timestamp(state["last_ts"]))
    if not known.last or known.at is None or (now.last, now.at) == (known.last, known.at):
        return now, True
    # A stream that was restored or made again has newer messages at positions that were read.
    later = known.at + timedelta(microseconds=1)  # the server's times have nanoseconds
    newer = await api.message(stream, {"start_time": later, "next_by_subj": ">"})
    return now, now.last >= known.last and (newer is None or newer.sequence * slots > known.last)


async def rows_between(
    api: Api, bucket: Bucket, after: int, last: int
) -> AsyncIterator[list[Entry]]:
    """Yield pages of the bucket's writes above the sequence `after`, at least up to `last`."""
    stream, prefix_length = names.bucket(names.log_of(bucket)), len(names.keys_of(bucket, ""))
    with as_port_errors():
        async for page in _messages_between(api, stream, names.keys_of(bucket), after, last):
            yield [
                Entry(
                    one.subject[prefix_length:],
                    one.body,
                    one.sequence,
                    names.is_marker(one.headers),
                )
                for one in page
            ]


async def _messages_between(
    api: Api, stream: str, pattern: str, after: int, last: int
) -> AsyncIterator[list[StreamMessage]]:
    """Yield pages of all matches above `after` and up to `last`. They may go beyond it.

    A consumer may read from a replica that is behind, so the leader says whether more follow.
    """
    may_consume = True
    while after < last:
        first = await api.message(stream, {"seq": after + 1, "next_by_subj": pattern})
        if first is None:
            return
        yield [first]
        after = first.sequence
        if may_consume and last - after > MAX_SINGLE_READS:
            try:
                async for page in _read_by_consumer(api, stream, pattern, after, last):
                    yield page
                    after = page[-1].sequence
            except ApiError:  # the account may allow no further consumer
                may_consume = False


async def _read_by_consumer(
    api: Api, stream: str, pattern: str, after: int, last: int
) -> AsyncIterator[list[StreamMessage]]:
    """Yield the next matches without a gap. The caller must read on if this ends before `last`.

    If the consumer is not deleted here, the server deletes it once it is idle.
    """
    name = f"rows_{secrets.token_hex(8)}"
    config = consumer_of(name, pattern, after + 1) | {"headers_only": False}
    request = {"stream_name": stream, "config": config}
    await api.call(f"CONSUMER.CREATE.{stream}.{name}.{pattern}", request)
    count = 0
    while after < last and (page := await _page(api, f"{stream}.{name}", count)):
        yield page
        count += len(page)
        after = page[-1].sequence
    with contextlib.suppress(ApiError):  # the consumer may be gone with its server
        await api.call(f"CONSUMER.DELETE.{stream}.{name}")


async def _page(api: Api, consumer: str, count: int) -> list[StreamMessage]:
    """Return the deliveries that directly follow the first `count`."""
    page: list[StreamMessage] = []
    done = asyncio.Event()

    def take(message: NatsMessage) -> None:
        receipt = receipts.read(message.reply)  # a status of the server has none
        # `turn` numbers the consumer's deliveries, so a jump means that one was lost.
        if done.is_set() or receipt is None or receipt.turn != count + len(page) + 1:
            done.set()
            return
        at = receipts.stored_at(message.reply)
        page.append(
            StreamMessage(message.subject, receipt.sequence, at, message.data, message.headers)
        )
        if len(page) == PAGE_SIZE:
            done.set()

    connection = api.connection
    inbox = connection.new_inbox()
    subscriber = connection.add_subscriber(inbox, take)
    request = msgspec.json.encode({"batch": PAGE_SIZE, "max_bytes": PAGE_BYTES, "no_wait": True})
    try:
        connection.send(f"$JS.API.CONSUMER.MSG.NEXT.{consumer}", request, inbox)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SILENT_S):
                await done.wait()
    finally:
        connection.drop(subscriber)
    return page
