"""Retry backoff and the delivery limit: decides when a message becomes a dead letter.

The result is a `Verdict`: done, retry, requeue or dead letter.
"""

from collections.abc import Iterator
from typing import Final

from msgspec import Struct

from actors.delivery import MAX_DELIVERIES, Dead, Delivery, FreeRequeue, Requeue, Retry, Verdict

FIRST_BACKOFF_S: Final = 1.0
LONGEST_BACKOFF_S: Final = 30.0
"""1 s doubling to 30 s spreads 25 deliveries over about ten minutes (tests/contract.md, 37)."""

PROCESS_DIED: Final = "its last run ended with the process that ran it"
"""The dead letter's reason for a message that is delivered beyond its limit.

Had the last allowed delivery been settled, the message would be gone. So its process must have
died, and no handler has given a reason.
"""


class Backoff(Struct, frozen=True):
    """The wait before a retry: `first_s`, doubled with each failure up to `longest_s`.

    tests/contract.md specifies the defaults.
    """

    first_s: float = FIRST_BACKOFF_S
    longest_s: float = LONGEST_BACKOFF_S

    def waits(self) -> Iterator[float]:
        """Yield the wait after the first failure, after the second, and so on without end."""
        wait_s = self.first_s
        while True:
            yield wait_s
            wait_s = min(self.longest_s, 2 * wait_s)


class RetryPolicy(Struct, frozen=True):
    """How often a failing message is delivered, and the waits in between."""

    attempts: int = MAX_DELIVERIES
    backoff: Backoff = Backoff()


def no_policy() -> RetryPolicy | None:
    """The `retry` of a consumer that uses the defaults."""
    return None


def backoff_s(failures: int, policy: Backoff = Backoff()) -> float:  # noqa: B008 - it is frozen
    """Seconds to wait after the `failures`-th failure (1 is the first)."""
    if failures < 1:
        raise ValueError(f"a backoff needs a failure, got {failures}")
    # The exponent is bounded, because a float overflows after about 1,000 doublings.
    return float(min(policy.longest_s, policy.first_s * 2.0 ** min(failures - 1, 30)))


def is_last_delivery(delivery: Delivery) -> bool:
    """True if the delivery limit is reached. False for an unknown count: the broker's own, higher
    limit then ends the redeliveries."""
    return delivery.count is not None and delivery.count >= delivery.limit


def exceeds_max_deliveries(delivery: Delivery) -> bool:
    """True if the delivery is beyond the delivery limit and must not run."""
    return delivery.count is not None and delivery.count > delivery.limit


def requeue_or_dead_letter(
    delivery: Delivery, reason: str, retry_after_s: float | None = None
) -> Verdict:
    """Return the verdict for an unfinished delivery.

    The last allowed delivery becomes a dead letter, whatever the reason. Any other is retried
    behind the waiting messages after `retry_after_s`, or requeued at the head if that is None.
    """
    if is_last_delivery(delivery):
        return Dead(reason=reason)
    return Requeue() if retry_after_s is None else Retry(delay_s=retry_after_s)


def interrupted(delivery: Delivery, reason: str) -> Verdict:
    """Return the verdict for a delivery that a hold, a hand-off or a shutdown has interrupted.

    A delivery limit below the default has no deliveries to spare. Under such a limit the
    interrupted delivery is not counted (`FreeRequeue`).
    """
    return FreeRequeue() if delivery.is_strict else requeue_or_dead_letter(delivery, reason)


def exhausted(delivery: Delivery) -> Dead:
    """Return the verdict for a delivery beyond the limit."""
    if delivery.limit == MAX_DELIVERIES:
        return Dead(reason=PROCESS_DIED)
    return Dead(reason=f"{PROCESS_DIED}, or `attempts` was lowered to {delivery.limit} since")


class FailureCounts:
    """Failures per message, kept in memory for one attachment. They are counted apart from
    deliveries, because a hand-off uses a delivery but is not a failure."""

    def __init__(self, policy: Backoff = Backoff()) -> None:  # noqa: B008 - it is frozen
        self.policy = policy
        self._counts: dict[int, int] = {}

    def __len__(self) -> int:
        return len(self._counts)

    def failed(self, position: int) -> float:
        """Count a failure of the message at `position` and return its backoff in seconds."""
        self._counts[position] = self._counts.get(position, 0) + 1
        return backoff_s(self._counts[position], self.policy)

    def forget(self, position: int) -> None:
        self._counts.pop(position, None)

    def clear(self) -> None:
        self._counts.clear()
