"""C16 in a fleet: a message that kills its process moves from node to node until it is a dead
letter."""

import asyncio
from itertools import pairwise
from math import inf
from pathlib import Path

import pytest

from tests.chaos.checks import Turn, judge
from tests.chaos.fleet import TTL_S, Fleet
from tests.chaos.processes import NodeProcess

BUDGET = 25

DIES_UNSETTLED = "after_dlq_before_term:1=kill"
"""Each node has it from its start, because any of them may be the one to store the dead letter."""


async def _restart(node: NodeProcess, deaths: list[str]) -> None:
    """Restart the node when it has died. After the budget, it lives to settle the message."""
    while True:
        if not node.running:
            deaths.append(node.name)
            is_in_budget = len(deaths) <= BUDGET
            await asyncio.sleep(TTL_S)  # a node that is back sooner keeps its seats
            node.start(DIES_UNSETTLED if is_in_budget else "")
        await asyncio.sleep(0.05)


def _check_deliveries(starts: list[Turn], hand_offs: list[float]) -> None:
    """Each delivery of the budget is a turn, unless the seat was handed on just then.

    If two nodes return at once, one may fetch the message and hand the seat to the other.
    """
    turns = sorted((turn.wall, turn.attempt) for turn in starts)
    for (since, last), (until, attempt) in pairwise([(0, 0), *turns, (inf, BUDGET + 1)]):
        skipped = attempt - last - 1
        assert 0 <= skipped <= sum(since < wall < until for wall in hand_offs), turns


def _cut_off(turns: list[Turn], completed: set[str]) -> list[Turn]:
    """The poison can kill its process just after another seat's handler has returned there.

    That turn is not in the ledger yet, and so runs again.
    """
    killed = {turn.incarnation for turn in turns if "poison" in turn.keys}
    last = {turn.incarnation: turn for turn in turns if turn.seat != "s00"}
    return [one for one in last.values() if one.incarnation in killed and one.turn not in completed]


async def _play(folder: Path) -> None:
    async with Fleet(folder, seats=3) as fleet:
        await fleet.boot(DIES_UNSETTLED)
        deaths: list[str] = []
        loop = asyncio.gather(*(_restart(node, deaths) for node in fleet.nodes))
        try:
            await fleet.send("s00", "poison", "boom")
            for n in range(20):
                await fleet.send("s00", f"a{n}", 10)
                await fleet.send("s01", f"b{n}", 10)
                await asyncio.sleep(1.0)
            assert await fleet.worked(240), fleet.waits_for()
        finally:
            loop.cancel()
            await asyncio.gather(loop, return_exceptions=True)
        turns = fleet.turns()
        verdicts = judge(fleet.recorded, turns)
        assert not verdicts.faults, verdicts.faults
        starts = [turn for turn in turns if "poison" in turn.keys]
        rows = [row for row in fleet.recorded.seat_rows if row.seat == "s00"]
        _check_deliveries(starts, [row.wall for row in rows if row.released])
        assert len({turn.node for turn in starts}) > 1, "the seat travels"
        assert len(deaths) > len(starts), "a node died between the dead letter and its settlement"
        assert fleet.recorded.dead == {"poison": 1}
        assert verdicts.completed == 40
        cut_off = _cut_off(turns, {row.turn for row in fleet.recorded.completed})
        for name in ("a", "b"):
            ended = [t for t in turns if t.how == "end" and t.keys[0].startswith(name)]
            assert len([turn for turn in ended if turn not in cut_off]) == 20


@pytest.mark.long  # 25 crashes, each followed by a takeover
@pytest.mark.timeout(400)
@pytest.mark.field("C16")
def test_poison_travels_and_dies_alone(tmp_path: Path) -> None:
    asyncio.run(_play(tmp_path))
