"""The conformance suites run on every broker that can be configured."""

from typing import get_args

import pytest

from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.settings import Kind
from crewlet.testing.conformance import broker_cases, leased_cases, store_cases
from tests.testing.conformance import memory_run, test_memory, test_real

RUN_AS = {"memory": "memory", "nats": "external", "embedded": "embedded"}
"""The suite's name for each value of `stream.type`."""


@pytest.mark.certifies(2)
def test_every_kind_of_the_settings_is_certified() -> None:
    assert set(get_args(Kind)) == set(RUN_AS)
    assert set(RUN_AS.values()) == {"memory", *test_real.LINES}


@pytest.mark.certifies(2)
def test_all_run_the_same_cases() -> None:
    """Every broker runs every case, except those that need real restarts or virtual time."""
    common = {
        case.name for case in (*broker_cases, *leased_cases, *store_cases) if case.needs is None
    }
    in_memory = {one.id for one in test_memory.CASES}
    assert common <= in_memory
    for broker in test_real.LINES:
        ids = {one.id.removeprefix(f"{broker}-") for one in test_real.CASES}
        assert common <= ids


def test_each_table_reads_only_its_own_kind_of_mailbox(monkeypatch: pytest.MonkeyPatch) -> None:
    """A broker without `begin` passes `broker_cases`, so none of them may read under a lease."""
    fetch, epochs = MemoryClient.fetch, set()

    def noting(client, attachment, most, wait_s):
        epochs.add(attachment.epoch)
        return fetch(client, attachment, most, wait_s)

    def epochs_of(case):
        epochs.clear()
        memory_run.run(case)
        return epochs

    monkeypatch.setattr(MemoryClient, "fetch", noting)
    for case in (one for one in broker_cases if one.needs != "restart"):
        assert epochs_of(case) <= {0}, case.name
    for case in (one for one in leased_cases if one.needs != "restart"):
        assert epochs_of(case) != {0}, case.name


def test_names_are_distinct() -> None:
    names = [case.name for case in (*broker_cases, *leased_cases, *store_cases)]
    assert len(names) == len(set(names))
