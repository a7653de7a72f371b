"""The whole queue suite runs on every broker that can be configured."""

from typing import get_args

import pytest

from crewlet.broker.settings import Kind
from crewlet.testing.conformance import broker_cases, queue_cases, store_cases
from tests.testing.conformance import test_queue_memory, test_queue_real
from tests.testing.conformance.test_certified import RUN_AS

EVERYBODY = {case.name for case in queue_cases if case.needs != "virtual_time"}


@pytest.mark.certifies(2)
def test_every_kind_of_the_settings_is_certified() -> None:
    assert set(get_args(Kind)) == set(RUN_AS)
    assert set(RUN_AS.values()) == {"memory", *test_queue_real.LINES}


@pytest.mark.certifies(2)
def test_all_run_the_same_cases() -> None:
    """Every broker runs every case, except that 30 minutes of backoff run only in memory."""
    assert {one.id for one in test_queue_memory.CASES} == {case.name for case in queue_cases}
    ids = {one.id for one in test_queue_real.CASES}
    assert ids == {f"{broker}-{name}" for broker in test_queue_real.LINES for name in EVERYBODY}


def test_every_known_failure_names_a_case_and_a_reason() -> None:
    for known in (test_queue_real.KNOWN, test_queue_memory.KNOWN):
        assert set(known) <= EVERYBODY
        assert all(len(reason) > 40 for reason in known.values())


def test_every_case_says_what_it_shows() -> None:
    names = [case.name for case in (*broker_cases, *store_cases, *queue_cases)]
    queue = [case.name for case in queue_cases]
    assert len(queue) == len(set(queue)) > 90
    assert len(names) > len(queue)
    assert [case.name for case in queue_cases if not (case.play.__doc__ or "").strip()] == []
    assert [case.name for case in queue_cases if not case.lines] == []
