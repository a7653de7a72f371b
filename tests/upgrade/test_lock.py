"""One node migrates while the others wait, and none serves before the last step. Virtual time."""

import asyncio
import re
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from actors.machines.timing import Timing
from actors.protocol_version import PROTOCOL
from actors.system import LoopClock, run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.settings import StreamSettings
from crewlet.broker.upgrade import Step
from crewlet.broker.upgrade.lock import MigrationLock
from crewlet.broker.upgrade.migration import Migration
from crewlet.errors import StoreUnavailable
from crewlet.node.upgrade import STEPS, WARNINGS
from tests.node.test_older_nodes import make_node
from tests.upgrade.steps import mark_as_old

pytestmark = pytest.mark.certifies(2521)

TTL_S = Timing().ttl_s
ITEMS = range(30)


class Fleet:
    """Each of its two steps takes a second for each item."""

    def __init__(self):
        self.broker = MemoryBroker()
        self.worked = []

    async def made_old(self):
        await (client := self.broker.client("test")).start()
        await mark_as_old(client.store)
        return self

    def step(self, name, node):
        async def work(item):
            await asyncio.sleep(1)
            self.worked.append((node, name, item))

        return Step(name, lambda upgrade: upgrade.each(ITEMS, work))

    async def start(self, node, names="ab", steps=(), **options):
        await (client := self.broker.client(node)).start()
        await Migration(
            broker=client,
            steps=steps or [self.step(name, node) for name in names],
            clock=LoopClock(asyncio.get_running_loop()),
            settings=StreamSettings(),
            node_id=node,
            protocol=PROTOCOL,
            ttl_s=TTL_S,
            **options,
        ).run()
        return len(self.worked)


def all_of(node, names):
    return [(node, name, item) for name in names for item in ITEMS]


def test_a_new_fleet_runs_only_the_steps_of_a_later_version():
    async def main():
        fleet = Fleet()
        assert await asyncio.gather(fleet.start("n1"), fleet.start("n2")) == [0, 0]
        await fleet.start("n1", "abc")
        await fleet.start("n2", "ab")
        assert fleet.worked == all_of("n1", "c")

    run_virtual(main)


def test_of_three_nodes_one_runs_the_steps_in_order_and_the_others_show_its_progress():
    async def main():
        fleet = await Fleet().made_old()
        assert await asyncio.gather(*map(fleet.start, ("n1", "n2", "n3"))) == [60] * 3
        assert fleet.worked == all_of(fleet.worked[0][0], "ab")

    with capture_logs() as logs:
        run_virtual(main)
    events = [line["event"] for line in logs]
    assert events.count("migration_started") == events.count("migration_finished") == 1
    progress = [line for line in logs if line["event"] == "migration_progress"]
    assert (progress[0]["step"], progress[0]["of"]) == ("1 of 2: a", 30)
    assert 0 < progress[0]["done"] < progress[1]["done"]
    assert any("step 2 of 2: b" in line.get("progress", "") for line in logs)


def test_a_node_that_comes_to_claim_just_after_the_last_step_announces_no_migration(monkeypatch):
    take = MigrationLock.take

    async def take_late(claim, steps):
        await asyncio.sleep(100 if claim._row.node == "n2" else 0)
        return await take(claim, steps)

    async def main():
        fleet = await Fleet().made_old()
        assert await asyncio.gather(fleet.start("n1"), fleet.start("n2")) == [60] * 2

    monkeypatch.setattr(MigrationLock, "take", take_late)
    with capture_logs() as logs:
        run_virtual(main)
    assert [line["event"] for line in logs].count("migration_started") == 1


@pytest.mark.parametrize(
    ("successor", "waits"),
    [({}, True), ({"seal": "other"}, True), ({"seal": "folder"}, False), ({"alone": True}, False)],
)
def test_the_step_of_a_dead_node_begins_again_and_earlier_ones_do_not(successor, waits):
    async def main():
        fleet, loop = await Fleet().made_old(), asyncio.get_running_loop()
        first = asyncio.create_task(fleet.start("n1", seal="folder"))
        await asyncio.sleep(40.5)
        first.cancel()
        began = loop.time()
        await fleet.start("n2", **successor)
        assert fleet.worked == [*all_of("n1", "ab")[:40], *all_of("n2", "b")]
        assert round(loop.time() - began) == len(ITEMS) + TTL_S * waits

    run_virtual(main)


def test_a_node_that_cannot_renew_its_claim_stops_its_step_before_another_takes_over():
    async def main():
        fleet = await Fleet().made_old()
        first = asyncio.create_task(fleet.start("n1", "a"))
        await asyncio.sleep(2.5)
        is_cut_off = asyncio.Event()

        async def renew(claim, progress):
            await (real(claim, progress) if claim._row.node == "n2" else is_cut_off.wait())

        with pytest.MonkeyPatch.context() as patch:
            real = MigrationLock.renew
            patch.setattr(MigrationLock, "renew", renew)
            await fleet.start("n2", "a")
        is_cut_off.set()
        await first
        assert fleet.worked == [*all_of("n1", "a")[: int(TTL_S)], *all_of("n2", "a")]

    run_virtual(main)


@pytest.mark.parametrize("failures", [2, 99])
def test_a_step_is_repeated_through_an_election_and_a_longer_outage_ends_the_start(failures):
    async def main():
        fleet, tries = await Fleet().made_old(), []

        async def run(upgrade):
            tries.append(None)
            if len(tries) <= failures:
                raise StoreUnavailable("no leader")

        if failures == 2:
            await fleet.start("n1", steps=[Step("a", run)])
        else:
            with pytest.raises(StoreUnavailable):
                await fleet.start("n1", steps=[Step("a", run)])
        await fleet.start("n1", "a")
        assert fleet.worked == ([] if failures == 2 else all_of("n1", "a"))

    run_virtual(main)


def test_a_node_runs_each_step_once_before_it_has_a_seat():
    async def main():
        fleet = await Fleet().made_old()
        for _ in range(2):
            async with make_node(fleet.broker, "n1", PROTOCOL):
                pass

    with capture_logs() as logs:
        run_virtual(main)
    shown = [line.get("step", line["event"]) for line in logs]
    titles = [f"{n} of {len(STEPS)}: {step.name}" for n, step in enumerate(STEPS, 1)]
    assert shown[: len(STEPS) + 2] == ["migration_started", *titles, "migration_finished"]
    assert shown.count("migration_started") == 1
    assert len({step.name for step in STEPS}) == len(STEPS)


@pytest.mark.certifies(4386)
@pytest.mark.parametrize("is_old", [True, False])
def test_only_the_start_that_migrates_warns_of_the_breaks_without_an_error(is_old):
    async def main():
        fleet = await Fleet().made_old() if is_old else Fleet()
        for _ in range(2):
            async with make_node(fleet.broker, "n1", PROTOCOL):
                pass

    with capture_logs() as logs:
        run_virtual(main)
    warned = [line["advice"] for line in logs if line["event"] == "behaviour_changed"]
    assert warned == (list(WARNINGS) if is_old else [])


@pytest.mark.certifies(4386)
def test_each_break_without_an_error_in_the_changelog_has_its_warning():
    changelog = (Path(__file__).parents[2] / "CHANGELOG.md").read_text()
    table = changelog.partition("`behaviour_changed`")[2].split("\n\n")[1]
    for row, warning in zip(table.splitlines()[2:], WARNINGS, strict=True):
        assert all(name in warning for name in re.findall(r"`.*?`", row.split("|")[1])), row
