"""Random scripts for the broker port: publish, fetch, settle, recall, reclaim, restarts, time."""

import pytest
from hypothesis import HealthCheck, Phase, given, seed, settings

from tests.broker.differential import port_steps
from tests.broker.differential.differ import Bench
from tests.broker.differential.port_play import Player

pytestmark = pytest.mark.real

FEW = settings(
    max_examples=5,
    derandomize=True,
    database=None,
    deadline=None,
    report_multiple_bugs=False,
    suppress_health_check=list(HealthCheck),
    phases=(Phase.generate, Phase.shrink),
)
MANY = settings(FEW, max_examples=300, derandomize=False)


@FEW
@given(script=port_steps.scripts(30))
def test_a_few_scripts(bench: Bench, script: port_steps.Script) -> None:
    parted = bench.difference(Player, script)
    assert parted is None, parted


@pytest.mark.campaign
@pytest.mark.timeout(3600)
@seed(1)
@MANY
@given(script=port_steps.scripts(30))
def test_many_scripts(bench: Bench, script: port_steps.Script) -> None:
    parted = bench.difference(Player, script)
    assert parted is None, parted
