"""A commit waits longer than 50 ms only while events arrive quickly."""

import pytest

from crewlet.storage.event_store.backlog import LINGER_S, further_wait_s


@pytest.mark.parametrize(("events", "span_s"), [(0, 0.05), (6, 0.05), (24, 0.05), (300, 1.0)])
def test_at_a_low_rate_a_commit_follows_after_50_ms(events, span_s):
    assert LINGER_S + further_wait_s(events, span_s) == 0.05


def test_at_a_high_rate_it_waits_up_to_250_ms_or_until_a_batch_is_full():
    assert LINGER_S + further_wait_s(100, 0.05) == 0.25
    assert further_wait_s(500, 0.05) == 0.05
    assert further_wait_s(2000, 0.05) == 0
