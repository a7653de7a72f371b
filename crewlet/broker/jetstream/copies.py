"""Mailboxes of other groups on a seat's topic: each has a stream that JetStream copies into.

The seat's owner deletes what it has settled, so another group cannot read the seats' stream itself.
A durable source consumer feeds the copy, and its ack floor says how far the copy is stored. The
names of both are made from the mailbox's short hash, `digest`.
"""

import asyncio
import time
from functools import partial
from typing import Any, Final

import structlog

from actors.delivery import Mailbox
from actors.machines.retry_policy import Backoff
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.shared_mailboxes import Mailboxes
from crewlet.broker.jetstream.streams import SECOND, Topology
from crewlet.broker.jetstream.wire.api import (
    CALL_TIMEOUT_S,
    MAILBOX_EXISTS,
    MAILBOX_MISSING,
    STREAM_MISSING,
    Api,
    ApiError,
    as_port_errors,
)
from crewlet.common.chores import Chore

POLL_S: Final = (0.002, 0.25)
"""First and longest pause between two requests for the progress of a copy."""

STALL_S: Final = 3.0
"""A source consumer whose last delivery stays unacknowledged this long is reset.

A server that is killed can restart with a consumer state that is older than what the copy has
stored. nats-server 2.15.1 then takes the copy's first ack and ignores all later ones, so the copy
gets no more messages.
"""

log = structlog.get_logger(__name__)


class Copies:
    """Creates and deletes copies, and waits for them."""

    def __init__(self, api: Api, topology: Topology, durables: Mailboxes) -> None:
        self._api = api
        self._topology = topology
        self._durables = durables
        # By digest: the delivery that the copy has not acknowledged, and when it was first seen.
        self._unacked: dict[str, tuple[object, float]] = {}

    async def create(self, mailbox: Mailbox, start: int | None = None) -> bool:
        """Create what is missing of the mailbox; False if its durable was there.

        A new copy begins at position `start` of the seats' stream, by default after its end."""
        digest = topics.digest(mailbox)
        source = names.copy_source(digest)
        inbox = names.copy_inbox(digest)
        if await self._durables.info_of(names.AGENT, source) is None:
            if start is None:
                start = await self._topology.last_sequence(names.AGENT) + 1
            await self._create_source(source, inbox, mailbox.topic, start)
        try:
            await self._set_ack_floor_to_start(source)
        except Unavailable:  # a cluster can leave a request about a new consumer unanswered
            if await self._durables.info_of(names.AGENT, source) is None:
                raise  # another client has deleted the mailbox, and the copy would stay empty
            await self._set_ack_floor_to_start(source)
        await self._topology.ensure(self._topology.copy(names.copy_stream(digest), source, inbox))
        return await self._durables.create(mailbox)

    async def delete(self, mailbox: Mailbox) -> bool:
        """Delete the copy with its messages; False if there was none."""
        digest = topics.digest(mailbox)
        self._unacked.pop(digest, None)
        existed = await self._delete_if_present(f"STREAM.DELETE.{names.copy_stream(digest)}")
        await self._delete_if_present(f"CONSUMER.DELETE.{names.AGENT}.{names.copy_source(digest)}")
        return existed

    async def backlog(self, mailbox: Mailbox) -> int:
        """Number of messages that the seats' stream has not sent to the copy yet."""
        source = names.copy_source(topics.digest(mailbox))
        info = await self._durables.info_of(names.AGENT, source)
        return 0 if info is None else int(info["num_pending"])

    async def wait_until_copied(self, digest: str, position: int) -> None:
        """Return when the copy has stored the message at `position` or does not want it. Raises
        Unavailable if that takes longer than `CALL_TIMEOUT_S`."""
        deadline = time.monotonic() + CALL_TIMEOUT_S
        waits = Backoff(*POLL_S).waits()
        with as_port_errors():
            while not await self._is_copied(digest, position):
                if time.monotonic() >= deadline:
                    stream = names.copy_stream(digest)
                    if not await self._topology.is_present(stream):
                        return  # its creation or deletion was interrupted
                    raise Unavailable(f"the stream {stream} has not copied message {position} yet")
                await asyncio.sleep(next(waits))

    def chore(self, mailbox: Mailbox) -> Chore:
        """Return the chore that resets the copy's source consumer whenever it stalls."""
        name = f"copy-source {mailbox.group} {mailbox.topic}"
        return Chore(name, partial(self._reset_if_stalled, mailbox), STALL_S, first_s=STALL_S)

    async def _reset_if_stalled(self, mailbox: Mailbox) -> None:
        with as_port_errors():
            await self._check_source(topics.digest(mailbox))

    async def _check_source(self, digest: str) -> dict[str, Any] | None:
        """Return the source consumer's info, or None if it is gone. Reset it if it has stalled.

        A reset returns to the ack floor, so it loses nothing.
        """
        source = names.copy_source(digest)
        now = time.monotonic()
        info = await self._durables.info_of(names.AGENT, source)
        # The server always takes the first ack (see STALL_S), so only a later delivery can stall.
        if info is None or not info["num_ack_pending"] or info["delivered"]["consumer_seq"] < 2:
            self._unacked.pop(digest, None)
            return info
        delivery, since = self._unacked.get(digest, (None, now))
        if delivery != info["delivered"]:
            self._unacked[digest] = info["delivered"], now
        elif now - since >= STALL_S:
            del self._unacked[digest]
            log.warning("copy_source_reset", stream=names.copy_stream(digest))
            await self._api.call(f"CONSUMER.RESET.{names.AGENT}.{source}")
        return info

    async def _is_copied(self, digest: str, position: int) -> bool:
        """Whether the copy has stored the message at `position`, or does not need it."""
        info = await self._check_source(digest)
        if info is None:
            return True
        before_start = info["config"].get("opt_start_seq", 1) - 1
        return bool(max(info["ack_floor"]["stream_seq"], before_start) >= position)

    async def _create_source(self, name: str, inbox: str, topic: str, start: int) -> None:
        config = {
            "durable_name": name,
            "name": name,
            "deliver_subject": inbox,
            "filter_subject": topic,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": start,
            "ack_policy": "flow_control",
            "flow_control": True,
            "idle_heartbeat": SECOND,
            # The copy acknowledges only at this limit or after a second of silence, and the
            # seat's owner waits for the acknowledgement before it deletes.
            "max_ack_pending": 1,
        }
        request = {"stream_name": names.AGENT, "config": config, "action": "create"}
        try:
            await self._api.call(f"CONSUMER.CREATE.{names.AGENT}.{name}.{topic}", request)
        except ApiError as error:
            if error.code != MAILBOX_EXISTS:
                raise

    async def _set_ack_floor_to_start(self, source: str) -> None:
        """Make the start of a new source consumer its ack floor.

        A copy that restarts resets its source to the floor. On a cluster that is 0 until the first
        ack, so nats-server 2.15.1 would copy the messages before the start."""
        info = await self._durables.info_of(names.AGENT, source)
        if info is None or info["ack_floor"]["stream_seq"] or info["delivered"]["consumer_seq"]:
            return
        if (start := info["config"].get("opt_start_seq", 1)) > 1:
            await self._api.call(f"CONSUMER.RESET.{names.AGENT}.{source}", {"seq": start})

    async def _delete_if_present(self, verb: str) -> bool:
        """Send a request to delete a stream or a consumer. False if it did not exist."""
        try:
            await self._api.call(verb)
        except ApiError as error:
            if error.code in (MAILBOX_MISSING, STREAM_MISSING):
                return False
            raise
        return True
