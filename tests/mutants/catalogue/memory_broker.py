"""Faults of the in-memory broker, in behaviour that its suite and other tests rely on."""

from collections.abc import Container
from typing import Any

from actors.delivery import MAX_DELIVERIES, Dead, Requeue
from crewlet.broker.memory import mailbox as memory_mailbox
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.memory.mailbox import MemoryMailbox
from tests.mutants.catalogue.cases import memory, queue
from tests.mutants.mutant import Patches, Tier

TIER = Tier("memory-broker")


@TIER.fault(queue("a_deferral_spends_one_delivery"), lines=(12, 40))
def free_defer(patch: Patches) -> None:
    """A deferral does not count as a delivery, so a message that is deferred forever causes trouble
    only on the real broker.
    """
    hand_back = MemoryMailbox.hand_back

    def free(box: MemoryMailbox, position: int) -> None:
        if position in box._unsettled:
            box._unsettled[position].count -= 1
        hand_back(box, position)

    patch.set(MemoryMailbox, "hand_back", free)


@TIER.fault(
    memory("a_retry_goes_behind_waiting_mail_and_comes_back_on_time"),
    queue("a_newer_message_of_the_conversation_overtakes_a_failed_one"),
    lines=(12, 38),
)
def head_replay_after_nak(patch: Patches) -> None:
    """A failed message is redelivered before the waiting messages."""

    def at_the_head(box: MemoryMailbox, position: int, delay_s: float) -> None:
        box.hand_back(position)

    patch.set(MemoryMailbox, "retry", at_the_head)


@TIER.fault(memory("a_hand_back_is_confirmed_at_the_head"), lines=(41,))
def defer_by_republish(patch: Patches) -> None:
    """A deferred message returns as a new one: at the end of the mailbox, with a count of 1."""
    settle = MemoryClient._settle

    def again(client: MemoryClient, delivery: Any, verdict: Any) -> None:
        if not isinstance(verdict, Requeue):
            settle(client, delivery, verdict)
            return
        client._broker.mailbox(delivery.mailbox).settle(delivery.position)
        client._broker.publish(delivery.mailbox.topic, delivery.body, "")

    patch.set(MemoryClient, "_settle", again)


@TIER.fault(memory("the_broker_bounds_deliveries_above_the_budget"), lines=(43,))
def broker_limit_equals_delivery_limit(patch: Patches) -> None:
    """The broker gives up at the 25th delivery, before the client can store a dead letter."""
    patch.set(memory_mailbox, "MAX_DELIVER", MAX_DELIVERIES)


@TIER.fault(memory("given_up_twice_it_is_stored_once"), lines=(43,))
def dead_letter_without_term(patch: Patches) -> None:
    """A dead letter is stored but its message stays, and is given up again every 30 minutes."""
    settle = MemoryClient._settle

    def stored_only(client: MemoryClient, delivery: Any, verdict: Any) -> None:
        if isinstance(verdict, Dead):
            client._broker.bury(delivery, verdict.reason)
        else:
            settle(client, delivery, verdict)

    patch.set(MemoryClient, "_settle", stored_only)


@TIER.fault(memory("reclaim_hands_back_in_order_and_with_counts"), lines=(54,))
def reclaim_reverses_the_order(patch: Patches) -> None:
    """A dead consumer's messages are redelivered newest first."""
    reclaim = MemoryMailbox.reclaim

    def backwards(box: MemoryMailbox, spared: Container[int]) -> int:
        number = reclaim(box, spared)
        box._redeliveries = type(box._redeliveries)(sorted(box._redeliveries, reverse=True))
        return number

    patch.set(MemoryMailbox, "reclaim", backwards)


@TIER.fault(memory("the_ack_window_is_thirty_minutes"), lines=(42,))
def ack_window_is_a_minute(patch: Patches) -> None:
    """The ack window is 60 s, so a longer turn is started again while it still runs."""
    patch.set(memory_mailbox, "ACK_WINDOW_S", 60.0)


@TIER.fault(memory("nothing_is_swept_while_anything_is_in_flight"), lines=(42, 43))
def sweep_takes_messages_in_flight(patch: Patches) -> None:
    """The sweep turns in-flight messages into dead letters."""

    def all_held(box: MemoryMailbox) -> Any:
        return [box._delivery(held) for _, held in sorted(box._unsettled.items())]

    patch.set(MemoryMailbox, "stuck", all_held)


@TIER.fault(memory("a_message_that_the_broker_gave_up_on_becomes_one_dead_letter"), lines=(43,))
def sweep_finds_nothing(patch: Patches) -> None:
    """A message that the broker gave up on stays in the mailbox and is never reported."""
    patch.set(MemoryMailbox, "stuck", lambda box: [])
