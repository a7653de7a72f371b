"""The adaptive concurrency limit."""

import pytest

from actors.machines.pacing import FIRST_LIMIT, MAX_LIMIT, MIN_LIMIT, AdaptiveLimit


@pytest.mark.parametrize(("took_s", "size"), [(0.02, MAX_LIMIT), (0.2, MIN_LIMIT)])
def test_the_limit_grows_on_quick_operations_and_shrinks_on_slow_ones(
    took_s: float, size: float
) -> None:
    limit = AdaptiveLimit(0.03)
    limit.done(0.01)  # the best time
    for _ in range(2500):
        limit.done(took_s)
    assert limit.size == int(size)


def test_uniformly_slow_operations_raise_the_limit() -> None:
    limit = AdaptiveLimit(0.03)
    for _ in range(2500):
        limit.done(0.4)  # a distant broker
    assert limit.size == int(MAX_LIMIT)


def test_the_limit_converges_near_the_quick_threshold() -> None:
    """Models one processor: ten concurrent operations take ten times as long as one."""
    limit = AdaptiveLimit(0.03)
    limit.done(0.005)  # alone
    for _ in range(2500):
        limit.done(0.005 * limit.size)
    assert 0.02 <= 0.005 * limit.size <= 0.04


def test_a_failed_operation_resets_the_limit_to_the_minimum() -> None:
    limit = AdaptiveLimit(0.03)
    assert limit.size == int(FIRST_LIMIT)
    limit.close()
    assert limit.size == int(MIN_LIMIT)
