"""Faults in the choice of the next turn and of its messages."""

from typing import Any

from msgspec import structs

from actors.delivery import FreeRequeue, Requeue
from actors.machines import consumer, next_turn
from actors.machines.consumer import Consumer
from actors.machines.mailbox_order import MailboxOrder
from crewlet.turns.failed_messages import FailedMessages
from tests.mutants.catalogue.cases import seeds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("concurrent")


def _judged_as(patch: Patches, **fields: Any) -> None:
    may_start = next_turn.may_start

    def misjudged(partition: Any, running: Any, at_once: int) -> bool:
        first = structs.replace(partition.messages[0], **fields)
        return may_start(structs.replace(partition, messages=(first,)), running, at_once)

    patch.set(next_turn, "may_start", misjudged)


@TIER.fault(seeds("S5", "concurrent", 4), lines=(880,))
def a_conversation_has_two_turns(patch: Patches) -> None:
    """A free place goes to a conversation that has a turn already."""
    _judged_as(patch, conversation="another")


@TIER.fault(seeds("S5", "concurrent", 4), lines=(880,))
def no_place_is_kept_for_chat(patch: Patches) -> None:
    """Items take all places of a seat."""
    _judged_as(patch, is_chat=True)


@TIER.fault(seeds("L5", "concurrent", 4), lines=(880,))
def a_busy_conversation_blocks_the_others(patch: Patches) -> None:
    """Only the first waiting partition may start."""
    in_order = next_turn.in_order
    patch.set(
        next_turn, "in_order", lambda waiting, head_starts: in_order(waiting, head_starts)[:1]
    )


@TIER.fault(seeds("L5", "concurrent", 4), lines=(882,))
def the_newest_batch_goes_first(patch: Patches) -> None:
    """Fetched messages are put before the waiting ones."""

    def in_front(machine: Consumer) -> None:
        while machine._batch:
            machine._waiting[:0] = machine._batch.take()

    patch.set(Consumer, "_queue_batches", in_front)


@TIER.fault(seeds("S17", "concurrent", 4), lines=(882,))
def head_starts_are_ignored(patch: Patches) -> None:
    """An urgent item waits like any other."""
    patch.set(next_turn, "in_order", lambda waiting, head_starts: list(waiting))


@TIER.fault(seeds("L6", "concurrent", 4), lines=(882,))
def a_retry_keeps_its_age(patch: Patches) -> None:
    """A failed message is the oldest when it returns, and so goes first again."""
    in_order = next_turn.in_order

    def retries_first(waiting: Any, head_starts: Any) -> Any:
        return sorted(in_order(waiting, head_starts), key=lambda one: one.attempt == 1)

    patch.set(next_turn, "in_order", retries_first)


@TIER.fault(seeds("S11", "concurrent", 4), lines=(881,))
def waiting_uses_a_delivery(patch: Patches) -> None:
    """Each hold costs all fetched messages a delivery."""
    patch.set(consumer, "FreeRequeue", Requeue)


@TIER.fault(seeds("S11", "concurrent", 4), lines=(881,))
def an_interrupted_turn_uses_no_delivery(patch: Patches) -> None:
    """A turn that was cut or deferred is refunded like a message that only waited."""
    patch.set(consumer, "interrupted", lambda delivery, reason: FreeRequeue())


@TIER.fault(seeds("S13", "concurrent", 4), lines=(39,))
def requeued_messages_keep_the_order_of_their_return(patch: Patches) -> None:
    """A message that waited for a turn of its conversation overtakes that turn's messages."""
    by_position = MailboxOrder.next

    def by_return(order: MailboxOrder, most: int, now: float) -> list[int]:
        return list(order._requeued)[:most] or by_position(order, most, now)

    patch.set(MailboxOrder, "next", by_return)


@TIER.fault(
    "tests/agents/loop/test_background.py::"
    "test_a_comment_during_the_failing_request_stays_last_and_the_item_gets_one_answer",
    lines=(886,),
)
def a_failed_message_returns_after_its_correction(patch: Patches) -> None:
    """A turn has only the messages that were fetched for it."""

    async def as_fetched(failed: FailedMessages, partition: Any) -> Any:
        return partition

    patch.set(FailedMessages, "_with_earlier", as_fetched)
