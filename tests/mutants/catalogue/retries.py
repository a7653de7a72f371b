"""Faults in the delivery limit, the backoff and the headroom that a handler sees."""

from typing import Any

from actors import delivery
from actors.delivery import MAX_DELIVERIES, Delivery, Partition, Requeue, Retry
from actors.machines import consumer
from actors.machines import retry_policy as budget
from actors.machines.retry_policy import FailureCounts
from tests.mutants.catalogue.cases import machines, node, queue
from tests.mutants.mutant import Patches, Tier

TIER = Tier("retries")


@TIER.fault(queue("exhausted_redeliveries_dead_letter_the_event"), lines=(43,))
def delivery_limit_off_by_one(patch: Patches) -> None:
    """A message becomes a dead letter after 26 deliveries: `>` is used instead of `>=`."""
    patch.set(
        budget, "is_last_delivery", lambda one: one.count is not None and one.count > MAX_DELIVERIES
    )


@TIER.fault(queue("a_deferral_on_the_last_delivery_is_a_dead_letter"), lines=(43,))
def deferral_ignores_the_delivery_limit(patch: Patches) -> None:
    """The delivery limit applies only to failures, so a message that is always deferred reaches the
    broker's own limit and is stuck.
    """
    patch.set(consumer, "interrupted", lambda one, reason: Requeue())


@TIER.fault(
    machines(
        "retry_policy.py::test_the_last_delivery_is_a_dead_letter_and_an_unknown_count_never_is"
    ),
    lines=(56,),
)
def unknown_count_is_the_last(patch: Patches) -> None:
    """An unreadable delivery count is treated as the last, so a first failure is a dead letter."""
    patch.set(
        budget, "is_last_delivery", lambda one: one.count is None or one.count >= MAX_DELIVERIES
    )
    patch.set(
        delivery, "headroom", lambda count: 0 if count is None else max(0, MAX_DELIVERIES - count)
    )


@TIER.fault(queue("a_failure_returns_behind_waiting_mail"), lines=(38,))
def failure_returns_at_the_head(patch: Patches) -> None:
    """A failed message is retried at once, so one poison message blocks the whole mailbox."""
    give_back = consumer.requeue_or_dead_letter

    def at_once(one: Delivery, reason: str, retry_after_s: float | None = None) -> Any:
        verdict = give_back(one, reason, retry_after_s)
        return Requeue() if isinstance(verdict, Retry) else verdict

    patch.set(consumer, "requeue_or_dead_letter", at_once)


@TIER.fault(queue("a_backoff_doubles_to_half_a_minute"), lines=(37,))
def backoff_is_flat(patch: Patches) -> None:
    """The backoff is always 1 s, so 25 deliveries are used up within 30 s."""
    patch.set(budget, "backoff_s", lambda failures, policy=None: 1.0)


@TIER.fault(
    machines("retry_policy.py::test_failures_are_counted_for_each_message_and_forgotten_with_it"),
    machines("consumer_retries.py::test_failures_of_a_dead_letter_are_forgotten"),
    lines=(37,),
)
def failures_are_never_forgotten(patch: Patches) -> None:
    """The failure count of a settled message is never deleted, so memory grows without limit."""
    patch.set(FailureCounts, "forget", lambda failures, position: None)


@TIER.fault(queue("a_batch_at_mixed_counts_reports_each_and_the_smallest"), lines=(52, 53))
def headroom_folded_by_max(patch: Patches) -> None:
    """A partition reports the largest headroom of its messages instead of the smallest, so the
    handler does not know that a message is on its last delivery.
    """

    def largest(partition: Partition) -> int | None:
        stated = [one.headroom for one in partition.messages if one.headroom is not None]
        return max(stated) if stated else None

    patch.set(Partition, "headroom", property(largest))


@TIER.fault(queue("a_handler_is_told_how_many_deliveries_are_left"), lines=(51,))
def headroom_off_by_one(patch: Patches) -> None:
    """The headroom includes the current delivery, so it is 1 on the last delivery."""

    def generous(count: int | None) -> int | None:
        return None if count is None else max(0, MAX_DELIVERIES + 1 - count)

    patch.set(delivery, "headroom", generous)


@TIER.fault(
    node("node.py::test_a_handler_that_always_fails_ends_in_the_dead_letters"),
    lines=(43, 51),
)
def delivery_limit_of_thirty(patch: Patches) -> None:
    """The delivery limit equals the broker's own, so the last delivery makes no dead letter."""
    patch.set(budget, "is_last_delivery", lambda one: (one.count or 0) >= 30)
    patch.set(consumer, "exceeds_max_deliveries", lambda one: (one.count or 0) > 30)
