"""What the benchmarks report, on sizes that show the shape and no speed."""

import asyncio

import pytest

from benchmarks import completion, fleet, idle, mailboxes, pull
from benchmarks.peers import jobs
from benchmarks.report import Report
from benchmarks.rows import Rows, percentile
from crewlet.broker.queue.decode import partition_key
from crewlet.events import decode


def rows_of(report: Report) -> dict[tuple[str, str], float | None]:
    return {(row.subject, row.metric): row.ratio_to_limit for row in report.rows}


def test_an_event_is_500_bytes_and_names_its_conversation() -> None:
    bodies = pull.events(40, 20)
    assert {len(body) for body in bodies} == {500}
    keys = [partition_key(decode(body)) for body in bodies]
    assert len(set(keys[:20])) == 20
    assert keys[:20] == keys[20:]
    assert len({partition_key(decode(body)) for body in pull.events(40, 1)}) == 1


@pytest.mark.real
def test_pull_compares_every_contestant_with_the_raw_loop() -> None:
    report = Report("pull")
    asyncio.run(pull.measure(report, rounds=1, count=40))
    rows = rows_of(report)
    assert rows["raw pull", "throughput"] == 1.0
    assert rows["nats-py fetch", "throughput"] is not None
    for kind in ("shared", "leased"):
        for conversations in ("one conversation", "twenty conversations"):
            assert rows[f"{kind} mailbox, {conversations}", "throughput"] is not None
    assert all(row.value > 0 for row in report.rows if row.metric == "throughput")


def test_a_peer_that_is_not_installed_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    async def nothing(report: Report, **sizes: object) -> None:
        assert not any(isinstance(one, pull.FastStream) for one in pull._contestants())

    monkeypatch.setattr(pull, "find_spec", lambda name: None)
    monkeypatch.setattr(jobs, "find_spec", lambda name: None)
    monkeypatch.setattr(pull, "measure", nothing)
    report = pull.run(quick=True)
    lack = "missing: not installed (pip install '.[bench]')"
    assert [(row.subject, row.metric, row.unit, row.value) for row in report.rows] == [
        (subject, lack, "", None) for subject in ("faststream", "dramatiq, redis", "celery, redis")
    ]
    assert report.as_table().count(lack) == 3


def test_a_task_queue_without_its_server_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    report = Report("pull")
    monkeypatch.setattr(jobs, "find_spec", lambda name: name)
    monkeypatch.setattr(jobs, "find_redis", lambda: None)
    jobs.name_missing(report)
    assert jobs.job_queues("interval") == []
    lack = "missing: no redis-server on the PATH (apt install redis-server)"
    assert [row.metric for row in report.rows] == [lack, lack]


@pytest.mark.real
def test_idle_tells_client_and_server_apart() -> None:
    report = Report("idle")
    size = idle.Size(seats=3, settle_s=0.0, span_s=0.1, spans=2)
    asyncio.run(idle.measure(report, size))
    assert {row.subject for row in report.rows} == {"3 seats, 9 mailboxes attached"}
    assert [row.metric for row in report.rows] == [
        "client cpu, worst of 2 x 0 s",
        "server cpu, worst of 2 x 0 s",
        "client memory",
        "server memory",
    ]


@pytest.mark.real
def test_mailboxes_are_made_as_the_bare_loop_makes_them() -> None:
    report = Report("boot")
    asyncio.run(mailboxes.measure(report, seats=2, rounds=1))
    rows = rows_of(report)
    assert rows["bare create loop", "6 mailboxes"] == 1.0
    assert rows["ensure, none exists", "6 mailboxes"] is not None
    assert rows["ensure, all exist", "6 mailboxes"] is None


@pytest.mark.real
def test_completion_compares_every_form_with_a_bare_put() -> None:
    report = Report("completion")
    asyncio.run(completion.measure(report, sync=None, at_once=4, rounds=1, count=8))
    rows = rows_of(report)
    assert rows[f"{completion.LIMIT}, in memory", "4 at once"] == 1.0
    assert len(rows) == 6 and all(row.value > 0 for row in report.rows)


def test_a_seat_was_without_a_node_from_its_last_release_until_it_was_attached() -> None:
    rows = Rows(released={"a": [1.0, 5.0, 9.0], "b": [2.0]})
    assert rows.gaps({"a": 5.5, "b": 2.25, "never": 3.0}) == [0.25, 0.5]
    assert [percentile([0.25, 0.5], per_cent) for per_cent in (50, 99)] == [0.5, 0.5]
    assert percentile([], 99) == 0


@pytest.mark.long  # three servers and three nodes, and one of each is killed
def test_fleet_follows_the_seats_from_node_to_node() -> None:
    report = Report("fleet")
    asyncio.run(fleet.measure(report, 8, fleet.QUICK))
    assert {row.subject for row in report.rows} == {"8 seats"}
    values = {row.metric: row.value for row in report.rows}
    for metric in (
        "first boot",
        "idle, memory of the largest server",
        "publish to settled, over 4 seats",
        "hand-over, a seat without a node, p99",
        "leader killed, new messages settled",
    ):
        assert values[metric] > 0
    first, last = (values[f"node killed, {which} seat attached"] for which in ("first", "last"))
    assert last >= first > 0.5
