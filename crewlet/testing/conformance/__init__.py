"""The conformance suites that every broker must pass.

Write a `Harness` for your broker and run the tables on it::

    from crewlet.testing.conformance import broker_cases, store_cases

    @pytest.mark.parametrize("case", [*broker_cases, *store_cases], ids=lambda case: case.name)
    def test_mine(case):
        asyncio.run(case.run(MyHarness()))

If the broker leases mailboxes (`actors.ports.LeasingBroker`), add `leased_cases`; if it has `logs`
(`crewlet.broker.logs.HasStateLogs`), add `log_cases`, and with `blobs` also `blob_cases`. Skip a
case whose `needs` your harness cannot meet: a restart of the broker, or virtual time.

`queue_cases` test `EventQueue` on the broker. They take a `QueueHarness`.
"""

from crewlet.testing.conformance import (
    blobs,
    broadcasts,
    deliveries,
    derived_logs,
    holds,
    lifecycle,
    mailboxes,
    peeks,
    state_logs,
    store_records,
    store_watches,
    stores,
    sweeps,
    takeovers,
)
from crewlet.testing.conformance import dead_letters as letters
from crewlet.testing.conformance import requests as questions
from crewlet.testing.conformance.harness import Case, Harness, Need
from crewlet.testing.conformance.leased import leased_table
from crewlet.testing.conformance.queue import CASES as _QUEUE_CASES
from crewlet.testing.conformance.queue import QueueCase, QueueHarness

broker_cases: tuple[Case, ...] = (
    *mailboxes.CASES,
    *deliveries.CASES,
    *holds.CASES,
    *takeovers.CASES,
    *letters.CASES,
    *sweeps.CASES,
    *peeks.CASES,
    *broadcasts.CASES,
    *questions.CASES,
    *lifecycle.CASES,
)
"""The mailboxes of `actors.ports.Broker`, read as shared, and the rest of `crewlet.broker.port`."""

leased_cases: tuple[Case, ...] = leased_table(broker_cases)
"""The leased mailboxes of `actors.ports.LeasingBroker`; only for a broker that has them."""

store_cases: tuple[Case, ...] = (*stores.CASES, *store_watches.CASES, *store_records.CASES)
"""The coordination store of `crewlet.broker.coordination.store.Store`."""

log_cases: tuple[Case, ...] = (*state_logs.CASES, *derived_logs.CASES)
"""The state logs of `crewlet.broker.logs.StateLogs`; only for a broker that has `logs`."""

blob_cases: tuple[Case, ...] = tuple(blobs.CASES)
"""The blobs of `crewlet.broker.blobs.Blobs`; only for a broker that has `blobs`."""

queue_cases: tuple[QueueCase, ...] = _QUEUE_CASES
"""The methods and handlers of `crewlet.queue.EventQueue`."""

__all__ = [
    "Case",
    "Harness",
    "Need",
    "QueueCase",
    "QueueHarness",
    "blob_cases",
    "broker_cases",
    "leased_cases",
    "log_cases",
    "queue_cases",
    "store_cases",
]
