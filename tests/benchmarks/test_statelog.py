"""The benchmark of state logs, on sizes that show the shape and no speed."""

import asyncio

import pytest

from benchmarks import statelog_catch_up, statelog_rates
from benchmarks.peers import etcd, redis_server
from benchmarks.report import OURS, Report
from crewlet.features.work.tracker.domain import TRACKER
from crewlet.features.work.tracker.queries import Show
from crewlet.features.work.tracker.reads.questions import SHOW
from crewlet.testing.statelog import DomainTester

SHORT = statelog_rates.Rounds(count=1, span_s=0.002)


def test_every_record_of_the_long_log_takes_effect(monkeypatch):
    monkeypatch.setattr(statelog_catch_up, "OPEN_ITEMS", 3)
    tester = DomainTester(TRACKER)
    tester.log = list(statelog_catch_up.records(54))
    copy = tester.replayed()
    assert copy.tables.all("SELECT verdict, count(*) FROM log_ledger GROUP BY 1") == [
        ("applied", 54)
    ]
    item = copy.read(SHOW, Show(key="ENG-6"))
    assert (item.state, item.comment_count, item.cost.turns) == ("done", 2, 3)


@pytest.mark.long  # a real server that syncs each write
def test_readers_share_barriers_and_absent_peers_are_named(monkeypatch):
    monkeypatch.setattr(etcd, "find_etcd", lambda: None)
    monkeypatch.setattr(redis_server, "find_redis", lambda: None)
    report = Report("statelog")
    asyncio.run(statelog_rates.measure(report, 1, SHORT))
    statelog_rates.name_missing(report)
    ours = {row.metric: row for row in report.rows if row.subject == OURS}
    assert ours["R1, linearizable, 1 at once, appends"].value == 1
    assert ours["R1, linearizable, 16 at once, appends"].value < 0.5
    for metric in ("R1, write, 1 at once", "R1, write, 16 at once", "stale read, cost"):
        assert ours[metric].ratio_to_limit is not None
    assert [row.subject for row in report.rows if row.value is None] == ["etcd", "redis"]


@pytest.mark.long  # starts the peers' servers
@pytest.mark.parametrize(
    ("find", "start"),
    [
        (etcd.find_etcd, lambda folder: etcd.open_etcd(folder, 1)),
        (redis_server.find_redis, redis_server.open_redis),
    ],
    ids=["etcd", "redis"],
)
def test_a_peer_s_client_fails_on_a_key_that_was_not_stored(find, start, tmp_path):
    async def use():
        async with start(tmp_path) as client:
            await client.put("stored", b"x" * 500)
            await client.get("stored")
            with pytest.raises(RuntimeError):
                await client.get("absent")

    if find() is None:
        pytest.skip("the server is not on the PATH")
    asyncio.run(use())
