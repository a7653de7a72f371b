"""A turn without an end runs only while the process that started it does."""

import pytest
from msgspec.structs import replace

from actors.system import run_virtual
from crewlet.events import types
from crewlet.storage.event_store.writer import KILLED
from crewlet.storage.history.arguments import ById, TurnsArgs
from crewlet.storage.history.coverage import Member
from tests.storage.history.fleets import SECOND, Fleet

pytestmark = pytest.mark.certifies(2288)


@pytest.mark.parametrize(
    ("reason", "outcome"), [(KILLED, "interrupted"), ("the writer failed", "running")]
)
def test_only_a_start_before_its_own_nodes_kill_is_interrupted(reason, outcome):
    async def main():
        fleet = Fleet(2)
        starts = [("old", "n1", 60), ("new", "n1", 10), ("other", "n0", 61)]
        for turn, node, ago_s in [*starts, ("adopted", "n1", 62), ("adopted", "n1", 9)]:
            event = fleet.event(f"{turn}{ago_s}", ago_s, types.AGENT_TURN_STARTED, turn_id=turn)
            fleet.stores[node].add(replace(event, node=node))
        fleet.stores["n1"].gaps.note(fleet.now - 60 * SECOND, fleet.now - 20 * SECOND, reason)
        page = await fleet.history.turns(TurnsArgs())
        running = dict.fromkeys(("new", "other", "adopted"), "running")
        assert {row.id: row.outcome for row in page.rows} == {"old": outcome, **running}
        assert (await fleet.history.turn(ById("old"))).summary.outcome == outcome
        assert not page.coverage.complete
        assert fleet.history.recent_reads() == (2, 0)

        fleet.scripted["n1"] = None
        await fleet.history.turns(TurnsArgs())
        assert fleet.history.recent_reads() == (3, 1)

    run_virtual(main)


@pytest.mark.parametrize(
    ("left_ago_s", "is_silent", "outcome"),
    [
        (5, True, "interrupted"),
        (900, True, "interrupted"),
        (5, False, "running"),
        (0, True, "running"),
    ],
    ids=["dead", "dead for long", "renews its session", "slow"],
)
def test_the_turn_of_a_silent_node_is_interrupted_once_its_session_has_ended(
    left_ago_s, is_silent, outcome
):
    async def main():
        fleet = Fleet(2)
        event = fleet.event("start", 1000, types.AGENT_TURN_STARTED, turn_id="cut")
        fleet.stores["n0"].add(replace(event, node="n1"))  # as the custodian of a leaf
        if left_ago_s:
            fleet.members[1] = Member("n1", fleet.now - left_ago_s * SECOND)
        if is_silent:
            fleet.scripted["n1"] = None
        assert [row.outcome for row in (await fleet.history.turns(TurnsArgs())).rows] == [outcome]
        assert (await fleet.history.turn(ById("cut"))).summary.outcome == outcome

    run_virtual(main)
