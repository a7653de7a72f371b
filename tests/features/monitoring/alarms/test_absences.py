"""When a cluster counts as lacking a server. end_to_end/test_spare_copy.py has real ones."""

import asyncio
from functools import partial
from unittest import mock

import pytest

from actors.ports import Unavailable
from crewlet.broker.jetstream.replicas import replication_of
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.replication import Replica, Replication, peer_id
from crewlet.broker.server.voters import FILE, read_voters
from crewlet.broker.settings import StreamSettings
from crewlet.errors import StoreUnavailable
from crewlet.features.monitoring.alarms.absences import AbsenceTracker
from crewlet.features.monitoring.telemetry.gauges import NodeMetrics
from tests.features.monitoring.alarms.test_fleet import codes
from tests.features.monitoring.alarms.test_rules import NOW
from tests.node import operated

HEALTHY = Replication(holders=("n1", "n2", "n3"))


def lacking(server, stream="CREWLET_AGENT"):
    return Replication(behind=(Replica(stream, peer_id(server)),), holders=("n1", "n2"))


def after(looks, **nodes):
    absences = AbsenceTracker(3)
    for found in looks:
        absences.see(found, dict.fromkeys(HEALTHY.holders, "serving") | nodes, NOW)
    return [one.server for one in absences.lasting]


def test_only_one_replica_that_stays_behind_for_two_minutes_counts():
    assert after([lacking("n3")] * 9) == ["n3"]
    assert after([lacking("n3")] * 8 + [HEALTHY] + [lacking("n3")] * 8) == []
    assert after([lacking(server) for server in HEALTHY.holders for _ in range(8)]) == []
    assert after([lacking("n3"), lacking("n3", "CREWLET_EVENTS")] * 9) == []


def test_a_surplus_member_counts_only_while_it_is_down():
    looks = [Replication(voters=tuple(map(peer_id, (*HEALTHY.holders, "n4"))))] * 9
    assert after(looks, n4="serving") == []
    assert after(looks, n4="gone") == ["n4"]
    assert after(looks) == [""]


def test_a_listing_counts_only_our_streams_that_have_a_leader():
    def info(name, leader, *followers):
        cluster = {"leader": leader, "replicas": followers}
        return {"config": {"name": name, "num_replicas": 3}, "cluster": cluster}

    good = {"name": "b", "peer": peer_id("b"), "current": True, "active": 5}
    unknown = {"name": "Server name unknown", "peer": "x", "current": True, "active": 0}
    ignored = [info("ORDERS", "a"), info("CREWLET_C", "")]
    streams = [info("CREWLET_A", "a", good, unknown), info("CREWLET_B", "a", good), *ignored]
    behind = (Replica("CREWLET_A", "x"), Replica("CREWLET_B", ""))
    assert replication_of(streams) == Replication(behind=behind, holders=("a", "b"))
    with pytest.raises(Unavailable):
        replication_of(ignored)


@pytest.mark.parametrize("content", [b"", b"\xff" * 40, b"\1\0\0\0" * 2 + b"\xff" * 8])
def test_a_file_of_another_layout_names_no_voters(tmp_path, content):
    (tmp_path / FILE).parent.mkdir(parents=True)
    (tmp_path / FILE).write_bytes(content)
    assert read_voters(tmp_path) == ()


@pytest.fixture
def look(monkeypatch):
    look = mock.AsyncMock(return_value=HEALTHY)
    monkeypatch.setattr(type(MemoryBroker().client("n")), "replication", look, raising=False)
    return look


@pytest.fixture
def replicated(monkeypatch):
    stream = StreamSettings(type="nats", url="nats://unused.invalid", replicas=3)
    monkeypatch.setattr(operated, "NodeSettings", partial(operated.NodeSettings, stream=stream))


def test_a_single_node_never_looks(look):
    operated.on_nodes(lambda _: asyncio.sleep(300))
    look.assert_not_called()


def test_a_dead_member_has_one_alarm_all_the_time(look, replicated):
    async def test(one, two, three):
        await asyncio.sleep(30)
        three.node.broker.crash()
        look.return_value = lacking("n3")
        for _ in range(4):
            await asyncio.sleep(60)
            await one.ask("report")
            assert await codes(one) == await codes(two) == [("node_gone", "n3", "")]
        said = "n3 is gone, so the fleet can survive fewer failures; copies are on n1, n2"
        assert said in str(await one.ask("report"))

    operated.on_nodes(test, "n1", "n2", "n3")


def test_the_alarm_comes_unasked_and_ends_only_with_a_good_look(look, replicated):
    async def test(one, two):
        look.return_value = lacking("unknown")
        two.node.broker.replication = mock.AsyncMock(side_effect=Unavailable("no leader"))
        await asyncio.sleep(136)
        look.side_effect = Unavailable("no leader")
        await asyncio.sleep(60)
        assert await codes(one) == await codes(two) == [("spare_lost", "", "")]
        assert (
            b'crewlet_alarm{code="spare_lost"} 1.0'
            in await one.node.parts.features.get(NodeMetrics).exposition()
        )
        look.configure_mock(side_effect=None, return_value=HEALTHY)
        await asyncio.sleep(16)
        assert await codes(two) == []

    operated.on_nodes(test, "n1", "n2")


@pytest.mark.parametrize("error", [StoreUnavailable("down"), TimeoutError(), KeyError("config")])
def test_the_node_looks_again_after_any_error(look, replicated, error):
    async def test(one):
        look.side_effect = error
        await asyncio.sleep(20)
        look.configure_mock(side_effect=None, return_value=lacking("unknown"))
        await asyncio.sleep(136)
        assert await codes(one) == [("spare_lost", "", "")]

    operated.on_nodes(test, "n1")


def test_a_replica_without_a_peer_id_is_known_by_its_name():
    cluster = {"leader": "a", "replicas": [{"name": "b"}]}
    stream = {"config": {"name": "CREWLET_A", "num_replicas": 2}, "cluster": cluster}
    assert replication_of([stream]).behind == (Replica("CREWLET_A", peer_id("b"), "b"),)
