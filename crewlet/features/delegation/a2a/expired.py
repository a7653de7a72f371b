"""Drops a colleague's question before its turn, if its asker no longer waits for the answer."""

from typing import Final

from actors.delivery import Defer, ReceivedMessage
from actors.ports import BrokerError
from crewlet.broker.queue.decode import event_of
from crewlet.errors import StoreUnavailable
from crewlet.events import types
from crewlet.features.delegation.a2a.maintenance_rules import IDLE
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.framework.feature import Host
from crewlet.framework.skipping import skip_message
from crewlet.turns.pending import PendingTurn
from crewlet.turns.stages import HELD_RETRY_S

SKIP_REASON: Final = "the question has expired, and its asker was told so"


async def drop_expired(host: Host, work: PendingTurn) -> Defer | None:
    """Skip the expired questions among the turn's messages. Defer the turn if that cannot be read.

    Nothing is skipped in an adopted turn: its agent program is already at work, and may finish.
    """
    try:
        for message in () if work.adopted_turn else work.messages:
            if await _has_expired(host, message):
                await skip_message(host, work, message, SKIP_REASON)
    except (BrokerError, StoreUnavailable) as error:
        return Defer(f"could not check an old question: {error}", retry_after_s=HELD_RETRY_S)
    return None


async def _has_expired(host: Host, message: ReceivedMessage) -> bool:
    """Whether the message is an old question whose asker has given up on it.

    A missing channel counts as given up, because a closed channel is deleted after some days.
    """
    event = event_of(message)
    if event.type != types.A2A_REQUEST or host.clock.now() - event.timestamp < IDLE:
        return False
    if message.delivery.message_id != event.id:  # a person has replayed or released it
        return False
    stored = await ChannelStore(host.store).get(event.value("channel_id", str, ""))
    return stored is None or stored.channel.given_up
