"""Scripts for a leased mailbox get the same answers from JetStream and the in-memory broker."""

import pytest
from hypothesis import Phase, given, seed, settings

from actors.delivery import Done, Requeue, Retry
from crewlet.broker.memory.seat_log import MemorySeatLog
from tests.broker.differential import leased_steps
from tests.broker.differential.differ import Bench
from tests.broker.differential.leased_play import Player
from tests.broker.differential.leased_steps import (
    SHORT_S,
    ChangeOwner,
    Fetch,
    Publish,
    RestartBroker,
    Settle,
)
from tests.broker.differential.test_port import FEW, MANY

pytestmark = [pytest.mark.real, pytest.mark.certifies(12, 284)]

TAKEOVER = (
    Publish(5, 1),
    Fetch(4, 1),
    Settle(((0, Requeue()), (1, Done()), (2, Retry(SHORT_S)))),
    ChangeOwner("crash", 1),
    Fetch(4, 0),
)


def test_a_takeover_and_a_restart_of_the_broker(bench: Bench) -> None:
    difference = bench.difference(Player, (*TAKEOVER, RestartBroker(), Publish(1, 0)))
    assert difference is None, difference


def test_a_broker_that_records_no_attempts_differs(bench: Bench, monkeypatch) -> None:
    monkeypatch.setattr(MemorySeatLog, "send_attempts", lambda log, mailbox, record: None)
    assert bench.difference(Player, TAKEOVER) is not None


@settings(FEW, max_examples=4, phases=[Phase.generate])
@given(script=leased_steps.scripts(5))
def test_a_few_scripts(bench: Bench, script) -> None:
    difference = bench.difference(Player, script)
    assert difference is None, difference


@pytest.mark.campaign
@pytest.mark.timeout(3600)
@seed(1)
@settings(MANY, max_examples=100)
@given(script=leased_steps.scripts(8))
def test_many_scripts(bench: Bench, script) -> None:
    difference = bench.difference(Player, script)
    assert difference is None, difference
