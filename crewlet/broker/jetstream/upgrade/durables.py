"""Reads the durables of storage format 1: whose they are and which messages they have settled.

JetStream reports how many messages of a durable are pending, but not which. Where the stream also
holds messages that only another group needs, the durable is probed. A probe that proves nothing
counts the messages as unsettled: a message may then be delivered again, but none is lost.
"""

import asyncio
import contextlib
import re
import secrets
from collections.abc import Sequence
from typing import Any, Final

import msgspec
import structlog
from msgspec import Struct

from actors.delivery import Mailbox
from actors.ports import Unavailable
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.shared_mailboxes import Mailboxes
from crewlet.broker.jetstream.streams import MAX_DELIVER
from crewlet.broker.jetstream.wire.api import CALL_TIMEOUT_S, Api
from crewlet.broker.jetstream.wire.subscription import NatsMessage

NAKED: Final = "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED"

_NAME: Final = re.compile(r".+__[0-9a-f]{12}")

log = structlog.get_logger(__name__)


class DurableDeleted(Exception):
    """A listed durable is gone: another node migrates too, and the listing is out of date."""


class Durable(Struct, frozen=True, kw_only=True):
    """The state of one durable JetStream consumer.

    - `start` is the position in the stream at which it begins.
    - `floor` is the position up to which all its messages are acked.
    - `delivered` is the position of the last message that it has delivered.
    - `deliveries` counts all deliveries so far.
    - `pending` counts the messages in flight.
    - `redelivered` counts the unsettled messages that were delivered more than once.
    """

    name: str
    mailbox: Mailbox
    start: int
    floor: int
    delivered: int
    deliveries: int
    pending: int
    redelivered: int
    waiting_pulls: int


class OldDurables:
    """The durables that format 1 made on the seats' stream. Format 2 uses none of their names."""

    def __init__(self, api: Api, consumers: Mailboxes) -> None:
        self._api = api
        self._connection = api.connection
        self._consumers = consumers

    async def list(self) -> Sequence[str]:
        """The names that may be of format 1."""
        pages = self._api.pages(f"CONSUMER.NAMES.{names.AGENT}", "consumers")
        return sorted({name async for name in pages if _NAME.fullmatch(name)})

    async def read(self, name: str) -> Durable | None:
        """Return a durable's state, or None if crewlet did not make it. Raises DurableDeleted."""
        info = await self._consumers.info_of(names.AGENT, name)
        if info is None:
            raise DurableDeleted(name)
        if "cluster" in info and not info["cluster"].get("leader"):
            raise Unavailable(f"the consumer {name} has no leader yet")
        return _durable(info)

    async def refresh(self, durable: Durable) -> Durable:
        """Return the durable's current state. Raises DurableDeleted."""
        return await self.read(durable.name) or durable

    async def stored(self, topic: str, through: int) -> Sequence[int]:
        """Positions of the topic's messages up to `through`, as the leader has them."""
        found: list[int] = []
        position = 0
        while position < through:
            request = {"seq": position + 1, "next_by_subj": topic}
            message = await self._api.message(names.AGENT, request)
            if message is None or (position := message.sequence) > through:
                break
            found.append(position)
        return found

    async def first_open(self, durable: Durable) -> int:
        """A position below which the durable has settled every message."""
        if await self._may_hide_exhausted(durable):
            return durable.start
        return max(durable.start, durable.floor + 1)

    async def unsettled(self, durable: Durable, delivered: Sequence[int]) -> Sequence[int]:
        """Return the positions in `delivered` that the durable may not have settled.

        `delivered` has the topic's stored messages up to the durable's last delivery.
        """
        candidates = [one for one in delivered if one >= durable.start]
        if len(candidates) <= durable.pending or await self._may_hide_exhausted(durable):
            return candidates
        candidates = [one for one in candidates if one > durable.floor]
        if len(candidates) <= durable.pending:
            return candidates
        return await self._pending(durable, candidates) if durable.pending else []

    async def _pending(self, durable: Durable, candidates: Sequence[int]) -> Sequence[int]:
        """Find out which candidates are in flight.

        Each is handed back with a nak, and the server sends an advisory only for one that was in
        flight.
        """
        pending: set[int] = set()
        complete = asyncio.Event()

        def on_advisory(message: NatsMessage) -> None:
            pending.add(msgspec.json.decode(message.data)["stream_seq"])
            if len(pending) >= durable.pending:
                complete.set()

        subscriber = self._connection.add_subscriber(
            f"{NAKED}.{names.AGENT}.{durable.name}", on_advisory
        )
        try:
            await self._hand_back(durable, candidates)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(complete.wait(), CALL_TIMEOUT_S)
        finally:
            self._connection.drop(subscriber)
        now = await self.refresh(durable)
        if now.delivered != durable.delivered:
            raise _probed_twice(durable)
        if len(pending) == now.pending:
            return sorted(pending)
        log.warning("migration_keeps_uncertain_messages", mailbox=str(durable.mailbox))
        return candidates

    async def _may_hide_exhausted(self, durable: Durable) -> bool:
        """Whether a message below the ack floor may be unsettled, because it reached MAX_DELIVER.

        Such a message is no longer pending, and the floor passes it. Only the durable's count of
        redelivered messages still includes it.
        """
        if not durable.redelivered or durable.deliveries < MAX_DELIVER:
            return False
        if durable.redelivered > durable.pending:
            return True
        # Have each pending message redelivered. The count of redelivered messages then exceeds that
        # of pending ones by exactly the exhausted ones.
        stored = await self.stored(durable.mailbox.topic, durable.delivered)
        await self._hand_back(durable, [one for one in stored if one > durable.floor])
        received = await self._pull(durable)
        now = await self.refresh(durable)
        if now.deliveries != durable.deliveries + len(received):
            raise _probed_twice(durable)
        repeated = {one.sequence for one in received if one.count > 1}
        counts_agree = len(repeated) == now.pending == now.redelivered
        return not counts_agree

    async def _hand_back(self, durable: Durable, positions: Sequence[int]) -> None:
        """Send a nak for each position, so that a message in flight is delivered again."""
        for position in positions:
            receipt = receipts.write(names.AGENT, durable.name, position, durable.deliveries)
            try:
                await self._connection.request(receipt, receipts.HAND_BACK, wait_s=CALL_TIMEOUT_S)
            except Unavailable:
                await self.refresh(durable)  # a deleted durable does not answer
                raise

    async def _pull(self, durable: Durable) -> Sequence[receipts.Receipt]:
        """Pull as many messages as are pending."""
        received: list[receipts.Receipt] = []
        ended = asyncio.Event()

        def on_message(message: NatsMessage) -> None:
            if (receipt := receipts.read(message.reply)) is not None:
                received.append(receipt)
            if receipt is None or len(received) == durable.pending:
                ended.set()

        subject = f"$JS.API.CONSUMER.MSG.NEXT.{names.AGENT}.{durable.name}"
        request = msgspec.json.encode({"batch": durable.pending, "no_wait": True})
        # A delivery keeps the subject of its message, so it needs a subscription of its own.
        subscriber = self._connection.add_subscriber(f"_INBOX.{secrets.token_hex(12)}", on_message)
        try:
            self._connection.send(subject, request, subscriber.subject)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(ended.wait(), CALL_TIMEOUT_S)
        finally:
            self._connection.drop(subscriber)
        return received


def _probed_twice(durable: Durable) -> Unavailable:
    return Unavailable(f"another node probes {durable.mailbox} at the same time")


def _durable(info: dict[str, Any]) -> Durable | None:
    metadata = info["config"].get("metadata") or {}
    mailbox = Mailbox(topic=metadata.get("topic", ""), group=metadata.get("group", ""))
    if names.readable_consumer(mailbox) != info["name"]:
        return None
    return Durable(
        name=info["name"],
        mailbox=mailbox,
        start=info["config"].get("opt_start_seq", 1),
        floor=info["ack_floor"]["stream_seq"],
        delivered=info["delivered"]["stream_seq"],
        deliveries=info["delivered"]["consumer_seq"],
        pending=info["num_ack_pending"],
        redelivered=info["num_redelivered"],
        waiting_pulls=info["num_waiting"],
    )
