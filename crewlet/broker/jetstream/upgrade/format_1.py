"""Migrates the seats' stream in place from storage format 1 to format 2.

Format 1 has `interest` retention and a durable consumer for each mailbox. Format 2 has no such
durables: a marker message shows that a mailbox exists, and a seat's owner deletes each message that
it has settled. Any other group that reads a seat's topic gets a copy in a stream of its own.

The steps are:

1. Refuse while a node or a reader of format 1 runs.
2. Change the retention to `limits`. From here on, code of format 1 refuses the stream.
3. Convert every topic: write its markers, create the copies, delete its settled messages, and
   record a delivery attempt for the delivered ones that are not settled.
4. Delete the durables.
5. Write the format into the stream's metadata.

There is no lock, so a killed node delays no other. Instead each write is safe to repeat at any
later time, even beside a running fleet: it creates only what is absent, deletes single messages
that were settled, or deletes a durable whose name format 2 does not use. No durable is deleted
before every topic is converted, so a list of the durables is either complete or has nothing left to
convert.
"""

import asyncio
import random
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final

import msgspec
import structlog

from actors.failpoints import reached
from actors.machines.mailbox_order import MAX_RECORDED, Attempts
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import EXPECT
from crewlet.broker.jetstream.copies import Copies
from crewlet.broker.jetstream.replicas import check_replicas, wait_until_applied
from crewlet.broker.jetstream.seats.stream import SeatStream
from crewlet.broker.jetstream.shared_mailboxes import Mailboxes
from crewlet.broker.jetstream.streams import (
    FORMAT,
    FORMAT_KEY,
    RESHAPED,
    Config,
    Topology,
    compare,
)
from crewlet.broker.jetstream.upgrade.configuration import PURGED
from crewlet.broker.jetstream.upgrade.durables import Durable, DurableDeleted, OldDurables
from crewlet.broker.jetstream.upgrade.permissions import check_permissions
from crewlet.broker.jetstream.wire.api import (
    MAILBOX_MISSING,
    STREAM_MISSING,
    WRONG_SEQUENCE,
    Api,
    ApiError,
    as_port_errors,
)
from crewlet.broker.subjects import is_seat_mailbox, mailbox_of
from crewlet.errors import BrokerRefused, StoreUnavailable

UNFINISHED: Final = "1"
"""The value of FORMAT_KEY from step 2 until step 5."""

FINISHED: Final = "2"

MAX_CONCURRENT_REQUESTS: Final = 32
LOG_EVERY_S: Final = 5.0
RETRY_S: Final = 0.25
GIVE_UP_S: Final = 30.0
"""How long one piece of work is repeated after its first failure: longer than an election."""

MAX_LISTED_READERS: Final = 5

log = structlog.get_logger(__name__)


class Format1Migration:
    """`refuse_older_nodes` raises NodeRefused while a node of format 1 holds a lease."""

    def __init__(
        self,
        api: Api,
        topology: Topology,
        consumers: Mailboxes,
        seats: SeatStream,
        copies: Copies,
        refuse_older_nodes: Callable[[], Awaitable[None]],
    ) -> None:
        self._api = api
        self._topology = topology
        self._seats = seats
        self._copies = copies
        self._old = OldDurables(api, consumers)
        self._refuse_older_nodes = refuse_older_nodes

    async def run(self) -> None:
        """Return when the seats' stream is absent or needs no migration, which takes one request.

        Raises NodeRefused, BrokerRefused, or Unavailable; a later call continues the work."""
        began = time.monotonic()
        migrated = False
        while (info := await self._info_if_format_1()) is not None:
            migrated = True
            try:
                await self._advance(info)
            except DurableDeleted:
                await asyncio.sleep(RETRY_S)
            except StoreUnavailable as error:
                raise Unavailable(str(error)) from error
        if migrated:
            log.warning("mailboxes_migrated", took_s=round(time.monotonic() - began, 1))

    async def _info_if_format_1(self) -> dict[str, Any] | None:
        """The stream's info, if its format is 1."""
        try:
            info = await self._api.call(f"STREAM.INFO.{names.AGENT}")
        except ApiError as error:
            if error.code == STREAM_MISSING:
                return None
            raise
        return info if _needs_migration(info["config"]) else None

    async def _advance(self, info: Mapping[str, Any]) -> None:
        """Do the next step that the broker's state calls for."""
        present = info["config"]
        compare(self._topology.seats(), self._config(present, UNFINISHED))
        await check_permissions(self._api, updated=RESHAPED, purged=PURGED)
        await self._refuse_older_nodes()
        listed = await _run_in_batches("read", await self._old.list(), self._old.read)
        durables = [one for one in listed if one is not None]
        _refuse_readers(durables)
        if present["retention"] == "interest":
            await self._change_retention(len(durables))
        elif durables:
            # A server that missed the change would delete its messages with the durables: after
            # a restart it replays deletions of consumers before updates of streams.
            await wait_until_applied(self._api, names.AGENT, present["num_replicas"])
            await self._replace(durables)
        elif (current := await self._info_if_format_1()) is not None:
            reached("migration_before_format")
            await self._update(current["config"], FINISHED)

    async def _change_retention(self, mailboxes: int) -> None:
        info = await self._info_if_format_1()  # the checks before this may have taken a lease's TTL
        if info is None or info["config"]["retention"] != "interest":
            return
        check_replicas(info, info["config"]["num_replicas"])
        log.warning("mailboxes_being_migrated", from_format=1, mailboxes=mailboxes)
        reached("migration_before_retention")
        await self._update(info["config"], UNFINISHED)
        reached("migration_after_retention")

    async def _update(self, present: Config, stored_format: str) -> None:
        await self._api.call(f"STREAM.UPDATE.{names.AGENT}", self._config(present, stored_format))

    def _config(self, present: Config, stored_format: str) -> Config:
        """The configuration of format 2, with the operator's other settings."""
        desired = self._topology.seats()
        changed = {field: desired[field] for field in ("subjects", "retention", "allow_direct")}
        metadata = (present.get("metadata") or {}) | {FORMAT_KEY: stored_format}
        return present | changed | {"metadata": metadata}

    async def _replace(self, durables: Sequence[Durable]) -> None:
        """Do steps 3 and 4: convert every topic, and only then delete the durables."""
        await self._topology.ensure_bucket(names.ATTEMPTS_BUCKET)
        by_topic: dict[str, list[Durable]] = defaultdict(list)
        for durable in durables:
            by_topic[durable.mailbox.topic].append(durable)
        await _run_in_batches("convert", list(by_topic.values()), self._convert)
        await _run_in_batches("delete", durables, self._delete)

    async def _convert(self, listed: Sequence[Durable]) -> None:
        """Do step 3 for the durables of one topic. `own` is that of the seat's own mailbox."""
        own = None
        other_groups = []
        for durable in [await self._old.refresh(one) for one in listed]:
            await self._seats.mark(durable.mailbox)
            reached("migration_after_marker")
            if is_seat_mailbox(durable.mailbox):
                own = durable
            else:
                await self._copies.create(durable.mailbox, await self._old.first_open(durable))
                reached("migration_after_copy")
                other_groups.append(durable)
        if own is None:
            await self._delete_messages(
                await self._unowned_messages(listed[0].mailbox.topic), other_groups
            )
            return
        delivered = await self._old.stored(own.mailbox.topic, own.delivered)
        if not delivered or await self._made_after_marker(own):
            return
        unsettled = await self._old.unsettled(own, delivered)
        await self._delete_messages(sorted(set(delivered) - set(unsettled)), other_groups)
        await self._record_attempts(own.mailbox.topic, unsettled)

    async def _made_after_marker(self, durable: Durable) -> bool:
        """Whether a process of format 1 made the durable again after the migration had deleted it.

        Such a durable starts after messages that it never saw, and those must not count as settled.
        """
        request = {"last_by_subj": topics.exists_marker(durable.mailbox)}
        marker = await self._api.message(names.AGENT, request)
        return marker is None or marker.sequence < durable.start

    async def _unowned_messages(self, topic: str) -> Sequence[int]:
        """The topic's messages if it has no seat's mailbox. They are listed before the marker is
        read, so none of them belongs to a mailbox that is made later."""
        stored = await self._old.stored(topic, await self._topology.last_sequence(names.AGENT))
        own = mailbox_of(topic)
        return [] if own is not None and await self._seats.has_marker(own) else stored

    async def _delete_messages(
        self, positions: Sequence[int], other_groups: Sequence[Durable]
    ) -> None:
        """Delete each message once the other groups' copies have stored it."""
        for start in range(0, len(positions), MAX_CONCURRENT_REQUESTS):
            chunk = positions[start : start + MAX_CONCURRENT_REQUESTS]
            for other in other_groups:
                await self._wait_until_copied(other, chunk[-1])
            await asyncio.gather(*map(self._seats.delete_message, chunk))
            reached("migration_after_settled")

    async def _wait_until_copied(self, other: Durable, position: int) -> None:
        """Wait until the group's copy has `position`. Raise Unavailable if it stops advancing."""
        backlog = None
        while True:
            try:
                return await self._copies.wait_until_copied(topics.digest(other.mailbox), position)
            except Unavailable:
                before = backlog
                backlog = await self._copies.backlog(other.mailbox)
                if backlog == before:
                    raise

    async def _record_attempts(self, topic: str, positions: Sequence[int]) -> None:
        """Count one delivery for each message: a durable does not report the true numbers."""
        if not positions:
            return
        record = msgspec.json.encode([Attempts(one, 1) for one in positions[:MAX_RECORDED]])
        row = names.keys_of(names.ATTEMPTS_BUCKET, topic)
        try:
            await self._api.ask(row, record, headers={EXPECT: "0"})
        except ApiError as error:
            if error.code != WRONG_SEQUENCE:  # that error means that the row exists, and it stays
                raise
        reached("migration_after_attempts")

    async def _delete(self, durable: Durable) -> None:
        try:
            await self._api.call(f"CONSUMER.DELETE.{names.AGENT}.{durable.name}")
        except ApiError as error:
            if error.code != MAILBOX_MISSING:
                raise
        reached("migration_after_durable")


def _needs_migration(config: Config) -> bool:
    """Whether the stream has format 1, or is half migrated from it.

    Raises BrokerRefused for a format that this version does not know.
    """
    stored = (config.get("metadata") or {}).get(FORMAT_KEY)
    if stored is None:
        return bool(config["retention"] == "interest" and config["subjects"] == [topics.AGENT])
    if stored not in map(str, range(1, FORMAT + 1)):
        raise BrokerRefused(
            f"the broker's data has storage format {stored}, and this version of crewlet reads "
            f"formats 1 to {FORMAT}; install the newer version that wrote the data"
        )
    return bool(stored == UNFINISHED)


def _refuse_readers(durables: Sequence[Durable]) -> None:
    """Raise BrokerRefused if a program is pulling from one of the durables.

    An EventQueue holds no lease, so only its waiting pull shows that it runs.
    """
    if read := [str(one.mailbox) for one in durables if one.waiting_pulls]:
        more = (
            f" and {len(read) - MAX_LISTED_READERS} more" if len(read) > MAX_LISTED_READERS else ""
        )
        raise BrokerRefused(
            f"the broker's data must be migrated to storage format {FORMAT}, but a program with an "
            f"older version of crewlet still reads {', '.join(read[:MAX_LISTED_READERS])}{more}; "
            "stop that program, then start this one again"
        )


async def _run_in_batches[T, R](
    step: str, items: Sequence[T], work: Callable[[T], Awaitable[R]]
) -> list[R]:
    """Do the work for all items and log the progress. The first error ends it.

    It runs in batches: the server answers requests for information only while no change is
    queued, so an unbroken flow of deletions would make the requests of other nodes time out."""
    results: list[R] = []
    log_at = time.monotonic() + LOG_EVERY_S
    for start in range(0, len(items), MAX_CONCURRENT_REQUESTS):
        chunk = items[start : start + MAX_CONCURRENT_REQUESTS]
        tasks = [asyncio.create_task(_with_retries(work, item)) for item in chunk]
        batch = asyncio.gather(*tasks)
        try:
            while not batch.done():
                await asyncio.wait({batch}, timeout=log_at - time.monotonic())
                if time.monotonic() >= log_at:
                    log_at = time.monotonic() + LOG_EVERY_S
                    log.warning("migration_progress", step=step, done=start, of=len(items))
            results += batch.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(batch, *tasks, return_exceptions=True)
    return results


async def _with_retries[T, R](work: Callable[[T], Awaitable[R]], item: T) -> R:
    deadline = None
    while True:
        try:
            with as_port_errors():
                return await work(item)
        except Unavailable as error:
            deadline = deadline or time.monotonic() + GIVE_UP_S
            if time.monotonic() >= deadline:
                reason = f"the migration stopped and continues at the next start: {error}"
                raise Unavailable(reason) from error
        await asyncio.sleep(random.uniform(0, 4 * RETRY_S))  # noqa: S311
