"""The retry policy: backoff counts failures, and the delivery limit counts deliveries."""

import pytest
from consumer_caller import received
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.delivery import MAX_DELIVERIES, Dead, Requeue, Retry
from actors.machines.retry_policy import (
    FailureCounts,
    backoff_s,
    is_last_delivery,
    requeue_or_dead_letter,
)


@pytest.mark.certifies(37)
def test_backoff_is_one_second_doubling_to_thirty() -> None:
    assert [backoff_s(n) for n in range(1, 9)] == [1, 2, 4, 8, 16, 30, 30, 30]
    assert backoff_s(10**9) == 30.0
    assert 9 * 60 < sum(backoff_s(n) for n in range(1, MAX_DELIVERIES)) < 11 * 60


@pytest.mark.parametrize("failures", [0, -1])
def test_a_backoff_without_a_failure_is_refused(failures: int) -> None:
    with pytest.raises(ValueError, match="needs a failure"):
        backoff_s(failures)


@pytest.mark.certifies(43, 51, 56)
@settings(derandomize=True, max_examples=200, deadline=None)
@given(st.one_of(st.none(), st.integers(0, 60)), st.one_of(st.none(), st.floats(0, 30)))
def test_the_last_delivery_is_a_dead_letter_and_an_unknown_count_never_is(
    count: int | None, retry_after_s: float | None
) -> None:
    one = received(1, count=count)
    last = count is not None and count >= MAX_DELIVERIES
    assert is_last_delivery(one.delivery) is last
    assert (one.headroom == 0) is last
    verdict = requeue_or_dead_letter(one.delivery, "why", retry_after_s)
    if last:
        assert verdict == Dead("why")
    elif retry_after_s is None:
        assert verdict == Requeue()
    else:
        assert verdict == Retry(retry_after_s)


@pytest.mark.certifies(37)
def test_failures_are_counted_for_each_message_and_forgotten_with_it() -> None:
    failures = FailureCounts()
    assert [failures.failed(1), failures.failed(1), failures.failed(2)] == [1, 2, 1]
    failures.forget(1)
    failures.forget(99)
    assert (failures.failed(1), failures.failed(2)) == (1, 2)
    failures.clear()
    assert len(failures) == 0
