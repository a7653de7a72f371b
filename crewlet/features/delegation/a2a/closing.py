"""Closes a channel: delivers the reply, updates the record and publishes the closing event.

A channel is one question from a seat to a colleague, with its answer. The answer normally goes to
the asker's inbox. If a Python handler has asked with `consult`, which waits for the answers of
several colleagues, it is stored with that handler's task instead (`Channel.answer_row`).

Each step is idempotent, so any node can continue after an interruption.
"""

from collections.abc import Set
from contextlib import suppress
from typing import Final

import msgspec
import structlog

from actors.failpoints import reached
from actors.ports import BrokerError, NoMailbox
from crewlet import topics
from crewlet.errors import CrewletError
from crewlet.features.delegation.a2a import events as wakes
from crewlet.features.delegation.a2a.channel import (
    Announced,
    AnswerDelivered,
    Channel,
    ChannelReply,
    Withdrawn,
    step,
)
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.framework.feature import Host
from crewlet.turns.context import AnswerRow
from crewlet.turns.durable.rows import StepRow, StoredStep, add_row

WITHHELD_S: Final = 3600.0
"""How long an erased channel is remembered. A sweep may have read it before the erasure."""

log = structlog.get_logger(__name__)


class ChannelCloser:
    """Closes channels. Methods raise BrokerError or CrewletError; finished steps stay finished."""

    def __init__(self, host: Host, channels: ChannelStore) -> None:
        self._host = host
        self._channels = channels
        self._queue = host.queue
        self._clock = host.clock
        self._delivering: list[str] = []
        self._withheld_until: dict[str, float] = {}

    def withhold(self, ids: Set[str]) -> bool:
        """Deliver no reply of these channels, which are being erased.

        Return whether none of their deliveries is under way.
        """
        now = self._clock.monotonic()
        current = {id: until for id, until in self._withheld_until.items() if until > now}
        self._withheld_until = current | dict.fromkeys(ids, now + WITHHELD_S)
        return ids.isdisjoint(self._delivering)

    async def deliver(self, channel: Channel) -> None:
        """Deliver the reply and close. Call this only after the answering turn has completed."""
        if (until := self._withheld_until.get(channel.id)) and until > self._clock.monotonic():
            return
        self._delivering.append(channel.id)
        try:
            await self._deliver(channel)
        finally:
            self._delivering.remove(channel.id)

    async def _deliver(self, channel: Channel) -> None:
        assert channel.state == "answered" and channel.reply is not None
        if channel.answer_row is not None:
            await self._store_answer(channel, channel.answer_row, channel.reply)
            reached("after_answer_published")
            await self._close_consult(channel)
            return
        if channel.reply.by:
            await self._queue.record(wakes.answered(channel))
        try:
            await self._queue.publish(topics.inbox(channel.asker), wakes.message(channel))
        except NoMailbox:
            log.warning("asker_has_no_mailbox", channel=channel.id, seat=channel.asker)
        reached("after_answer_published")
        await self.end(channel.id, AnswerDelivered(self._clock.now()))

    async def _close_consult(self, channel: Channel) -> None:
        """Publish the closing event, and then store the channel as closed and announced.

        `end` needs two writes for that. This order needs one, which matters when a handler has
        asked hundreds of colleagues.
        """
        delivered = AnswerDelivered(self._clock.now())
        if channel.closed_by:
            await self._queue.record(wakes.answered(channel))
        event = wakes.closed(step(channel, delivered))
        await self._queue.publish(topics.event(event.type), event, within_s=10.0)
        await self._channels.advance(channel.id, delivered, Announced())

    async def _store_answer(
        self, channel: Channel, answer_row: AnswerRow, reply: ChannelReply
    ) -> None:
        """Store the answer with the asker's task, and tell the task that it has arrived.

        The stored value is None if the colleague has failed or stayed silent.
        """
        row = StepRow(
            task=channel.tasks[0].id,
            at=self._clock.now(),
            name=f"{answer_row.name}: {channel.target}",
            turn_id=reply.turn_id,
            duration_s=max(0.0, (self._clock.now() - channel.opened_at).total_seconds()),
            kind="answer",
        )
        value = msgspec.json.encode(reply.text if reply.by and not reply.has_failed else None)
        stored_row = await add_row(self._host.store, answer_row.key, StoredStep(row, value), None)
        with suppress(NoMailbox):  # the asker has been retired
            await self._host.runs.waits.arrived(channel.asker, answer_row.key, stored_row)

    async def end(self, id: str, ending: AnswerDelivered | Withdrawn) -> None:
        """Close the record and publish the closing event."""
        channel, _ = await self._channels.advance(id, ending)
        reached("after_channel_closed")
        await self.announce(channel)

    async def announce(self, channel: Channel) -> None:
        """Publish the closing event unless that is done. A retry uses the same event id."""
        if channel.announced:
            return
        event = wakes.closed(channel)
        await self._queue.publish(topics.event(event.type), event, within_s=10.0)
        await self._channels.advance(channel.id, Announced())


def format_error(error: BrokerError | CrewletError) -> str:
    """Format an error for the log."""
    return f"{type(error).__name__}: {error}"
