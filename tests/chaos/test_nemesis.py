"""The nemesis does not report the effects of its own faults as surprises."""

import asyncio
from pathlib import Path

import pytest

from tests.chaos.fleet import TTL_S, Fleet
from tests.chaos.nemesis import Nemesis
from tests.chaos.plan import Budget, Fault
from tests.chaos.processes import until


@pytest.mark.timeout(120)
@pytest.mark.long
def test_a_node_that_is_stopped_in_the_middle_of_its_drain_goes_on_and_leaves(
    tmp_path: Path,
) -> None:
    """The nemesis must resume the node before it waits for the end of the drain."""
    roll = Fault("roll", 0.0, victim=0, other=0, share=0.0, link="cut", failpoint="")

    async def main() -> Nemesis:
        async with Fleet(tmp_path, nodes=2, seats=4) as fleet:
            # The armed node joins second, so it has seats and releases none before its drain.
            for node, failpoint in zip(
                fleet.nodes[::-1], ("", "before_release:1=stop"), strict=True
            ):
                node.start(failpoint)
                await node.up()
                await until(fleet.settled, 30, "the shares are even")
            nemesis = Nemesis(fleet, Budget(roll=1), TTL_S, failpoints=False)
            await nemesis.play([roll], lambda: True)
            return nemesis

    nemesis = asyncio.run(main())
    assert nemesis.surprises == []
    assert nemesis.where("stop") == {"before_release": 1} and nemesis.count("roll") == 1


STOPS_IN_A_SLOW_START = """
import asyncio, os, signal
from crewlet.node.verbs.dispatcher import VerbDispatcher

async def start(self, start=VerbDispatcher.start):
    os.kill(os.getpid(), signal.SIGSTOP)
    await asyncio.sleep(1)
    await start(self)

VerbDispatcher.start = start
"""


@pytest.mark.timeout(120)
@pytest.mark.long
def test_a_node_that_is_stopped_in_its_start_is_up_before_its_next_fault(tmp_path: Path) -> None:
    """A node that loses its broker during its start exits."""
    (tmp_path / "sitecustomize.py").write_text(STOPS_IN_A_SLOW_START)
    cut = Fault("cut", 0.0, victim=0, other=0, share=1.0, link="cut", failpoint="")

    async def main() -> None:
        async with Fleet(tmp_path, nodes=2, seats=2) as fleet:
            victim, other = fleet.nodes
            other.start()
            await other.up()
            victim.environment = {"PYTHONPATH": str(tmp_path)}
            victim.start()
            victim.environment = {}
            await until(lambda: victim.frozen, 60, "the node has stopped")
            nemesis = Nemesis(fleet, Budget(cut=1), TTL_S, failpoints=False)
            await nemesis.play([cut], lambda: True)
            assert nemesis.count("stop") == nemesis.count("cut") == 1
            assert victim.lives[0].code is None, victim.words()

    asyncio.run(main())
