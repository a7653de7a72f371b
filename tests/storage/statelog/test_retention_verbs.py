"""`crewlet retention` and the duty `worker:trim` on whole nodes."""

import asyncio

import pytest

from crewlet.company.node_file import RetentionSettings
from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.storage.statelog.surfaces import LAG_UNKNOWN
from tests.storage.statelog.served import LOG, on_fleet

pytestmark = pytest.mark.slow

AT_ONCE = RetentionSettings(min_age_days=0, wait_for_backup=False)


async def tracker(node):
    return (await node.ask("retention.status"))[0]


@pytest.mark.certifies(267, 268, 276)
def test_the_duty_trims_up_to_a_stopped_node_and_past_it_after_its_eviction():
    async def test(fleet):
        n1, n2 = [await fleet.start(id, retention=AT_ONCE) for id in ("n1", "n2")]
        await n1.file_item()
        await asyncio.sleep(16)
        assert (await n1.refused("retention.evict", node="n2")).code == "alive"
        assert (await n1.refused("retention.evict", node="n1", force=True)).code == "self"
        assert (await n1.refused("retention.evict", node="n3")).code == "no_node"
        await n2.node.stop()
        for _ in range(3):
            await n1.file_item()
        await asyncio.sleep(90)
        status = (await n1.read("/retention")).json()["rows"][0]
        assert (status["log"], status["level"], status["held_by"]) == (
            "tracker",
            "stale",
            "node n2",
        )
        assert [(one["state"], one["lag"]) for one in status["nodes"]] == [
            ("ok", 0),
            ("silent", None),
        ]
        evicted = await n1.ask("retention.evict", node="n2")
        assert [row["outcome"] for row in evicted] == ["applied", "applied"]
        await asyncio.sleep(130)
        after = await tracker(n1)
        assert after["first"] == after["floor"] > status["floor"] + 2
        assert after["nodes"][1]["state"] == "evicted"
        await n1.ask("retention.readmit", node="n2")
        await n1.ask("token.revoke", name="ci-n2")
        n2 = await fleet.start("n2")
        await asyncio.sleep(5)
        item = (await n2.read("/work/ENG-4")).json()
        assert (item["key"], item["node"]) == ("ENG-4", "n2")

    on_fleet(test)


def test_a_living_node_is_evicted_by_force():
    async def test(fleet):
        n1, n2 = await fleet.start("n1"), await fleet.start("n2")
        await asyncio.sleep(2)
        await n1.ask("retention.evict", node="n2", force=True)
        await asyncio.sleep(1)
        assert n2.replica.health().evicted

    on_fleet(test)


@pytest.mark.certifies(236)
def test_the_status_says_in_a_sentence_that_the_lag_is_unknown():
    async def test(fleet):
        node = await fleet.start()
        assert (await tracker(node))["note"] == ""
        fleet.broker.down = True
        status = await tracker(node)
        assert (status["level"], status["note"]) == ("consistent_prefix", LAG_UNKNOWN)
        assert (status["bytes"], status["nodes"][0]["lag"]) == (None, None)
        assert status["error"]

    on_fleet(test)


@pytest.mark.certifies(276)
def test_a_full_log_takes_writes_again_after_its_capacity_is_raised():
    async def test(fleet):
        node = await fleet.start()
        logs, mib = node.node.parts.features.get(NodeRetention).logs, 2**20
        await logs.set_capacity(LOG, 1000)
        await asyncio.sleep(16)
        assert (await node.file_item("x" * 200)).json()["error"] == "log_full"
        resize = {"log": "tracker", "size": 64 * mib}
        assert (await node.one("retention.set-capacity", **resize))["changed"]
        assert (await node.file_item()).status_code < 300
        for _ in range(260):
            await logs.append(LOG, "crewlet.LOG.tracker.barrier", b" " * 65_000)
        for size in (-1, mib, 16 * mib):
            failure = await node.refused("retention.set-capacity", log="tracker", size=size)
            assert failure.code == "too_small"
        assert (await node.refused("retention.set-capacity", log="x", size=2**30)).exit == 2
        assert (await tracker(node))["capacity"] == 64 * mib

    on_fleet(test)


def test_a_re_anchor_runs_only_as_it_was_listed_and_repeats_no_wake():
    turns = []

    async def turn(turn):
        turns.append(turn)
        return "done"

    async def test(fleet):
        node = await fleet.start(turn=turn)
        await node.file_item(assignee="dev")
        await asyncio.sleep(5)
        fleet.logs.delete(LOG)
        plan = await node.one("retention.plan", log="tracker")
        agreed = {"log": "tracker", "keeps": plan["keeps"]}
        assert (await node.refused("retention.re-anchor", **agreed, records=3)).code == "changed"
        await node.one("retention.re-anchor", **agreed, records=0)
        await asyncio.sleep(30)
        assert len(turns) == 1
        assert (await node.file_item(assignee="dev")).json()["key"] == "ENG-2"
        assert (await node.change(title="renamed")).status_code == 200
        await asyncio.sleep(30)
        assert len(turns) >= 2
        assert len((await node.read(read_level="linearizable")).json()["items"]) == 2

    on_fleet(test)


@pytest.mark.certifies(267)
def test_a_single_node_waits_for_a_backup_by_default():
    async def test(fleet):
        n1 = await fleet.start("n1", retention=RetentionSettings(min_age_days=0))
        for _ in range(3):
            await n1.file_item()
        await asyncio.sleep(90)
        status = await tracker(n1)
        assert (status["held_by"], status["floor"]) == ("backup", 0)

    on_fleet(test)
