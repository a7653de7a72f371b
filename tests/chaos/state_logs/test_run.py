"""The chaos run of the logs at its shortest: each kind of fault once."""

import asyncio

import pytest

from tests.chaos.state_logs.run import play


@pytest.mark.long
@pytest.mark.timeout(900)
def test_tracker_and_pages_keep_their_promises_under_each_kind_of_fault(tmp_path):
    outcome = asyncio.run(play(tmp_path, minutes=1, seed=1, say=print))
    assert outcome.violations == {}
