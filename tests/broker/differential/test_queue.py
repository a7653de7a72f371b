"""Random scripts for the queue, comparing each handler's messages, their order and headroom."""

import pytest
from hypothesis import given, seed, settings

from tests.broker.differential import queue_steps
from tests.broker.differential.differ import Bench
from tests.broker.differential.queue_play import Player
from tests.broker.differential.test_port import FEW, MANY

pytestmark = pytest.mark.real


@settings(FEW, max_examples=4)
@given(script=queue_steps.scripts(30))
def test_a_few_scripts(bench: Bench, script: queue_steps.Script) -> None:
    parted = bench.difference(Player, script)
    assert parted is None, parted


@pytest.mark.campaign
@pytest.mark.timeout(3600)
@seed(1)
@MANY
@given(script=queue_steps.scripts(30))
def test_many_scripts(bench: Bench, script: queue_steps.Script) -> None:
    parted = bench.difference(Player, script)
    assert parted is None, parted
