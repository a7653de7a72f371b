"""What each benchmark measures, on sizes that show the shape and no speed."""

import asyncio
import dataclasses
from collections.abc import Sequence

import msgspec
import psutil
import pytest

from actors.delivery import ReceivedMessage
from benchmarks import actors, load, machine, publish, rounds, turns
from benchmarks.hooks import Webhooks
from benchmarks.peers import workflows
from benchmarks.peers.face import BURST, bursts
from benchmarks.report import OURS, Report


def rows_of(report: Report) -> dict[tuple[str, str], float | None]:
    return {(row.subject, row.metric): row.ratio_to_limit for row in report.rows}


def test_each_subject_goes_first_as_often_as_any_other() -> None:
    order = list(rounds.in_turns("abc", 6))
    assert [order[at] for at in range(0, 18, 3)] == [*"abcabc"]
    assert all(sorted(order[at : at + 3]) == [*"abc"] for at in range(0, 18, 3))


def test_a_ratio_is_the_median_of_those_of_one_round() -> None:
    report = Report("any")
    measured: dict[str, Sequence[float]] = {"limit": [10.0, 1.0, 4.0], "ours": [5.0, 1.0, 1.0]}
    rounds.compare(report, measured, "limit", "rate", "1/s")
    assert [(row.value, row.ratio_to_limit) for row in report.rows] == [(4.0, 1.0), (1.0, 0.5)]


def test_bursts_are_all_of_the_messages() -> None:
    assert bursts(2 * BURST + 3) == [BURST, BURST, 3]
    assert bursts(BURST) == [BURST]


@pytest.mark.real
def test_a_peer_that_is_not_installed_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """The others are compared with the bare queue. The slow multi-process peer is left out."""
    monkeypatch.setattr(actors, "find_spec", lambda name: None)
    here = {name: at for name, at in actors.MODULES.items() if name != actors.HEAVY}
    monkeypatch.setattr(actors, "MODULES", here)
    report = Report("actors")
    size = actors.Size(messages=20, actors=10, idle=10, rounds=1, timers=(0, 5))
    asyncio.run(actors.measure(report, size))
    rows = rows_of(report)
    for subject in (OURS, "thespian simpleSystemBase"):
        for metric in ("ping-pong", "one way", "ask", "create", "memory"):
            assert (subject, metric) in rows
    assert rows[actors.LIMIT, "ping-pong"] == rows[OURS, "ping-pong, 0 timers"] == 1.0
    assert (OURS, "ping-pong, 5 timers") in rows
    missing = {row.subject for row in report.rows if row.value is None}
    assert missing == {"pykka", "xoscar"}


@pytest.mark.parametrize(("conversations", "steps"), [(1, 1 + 3 * 2), (20, 1 + 3 * 21)])
def test_a_consumer_takes_a_step_for_each_batch_and_each_turn(
    conversations: int, steps: int
) -> None:
    assert machine.consume(3, conversations) == steps
    drain: tuple[ReceivedMessage, ...] = machine.letters(conversations)
    assert len(drain) == machine.DRAIN and len({one.key for one in drain}) == conversations


@pytest.mark.real
def test_a_publish_is_compared_with_a_bare_request() -> None:
    report = Report("publish")
    size = publish.Size(rounds=1, count=8, window=4, places=())
    asyncio.run(publish.measure(report, 1, "interval", size))
    rows = rows_of(report)
    for metric in ("R1, interval, one after the other", "R1, interval, 4 at once"):
        assert rows[publish.LIMIT, metric] == 1.0
        assert (OURS, metric) in rows and ("nats-py publish", metric) in rows


def test_a_webhook_names_its_issue_and_seat_and_is_signed() -> None:
    request = Webhooks("secret", seats=2).request(3)
    assert b'"number": 3' in request and b'"login": "s1"' in request
    assert b"X-Hub-Signature-256: sha256=" in request


@pytest.mark.real
def test_the_load_keeps_as_many_calls_under_way_as_there_are_callers() -> None:
    under_way = most = 0

    async def call() -> None:
        nonlocal under_way, most
        under_way += 1
        most = max(most, under_way)
        await asyncio.sleep(0)
        under_way -= 1

    wanted = load.Load(callers=5, warm_s=0.0, saturated_s=0.01, singles=3, steady_s=0.001)
    figures = asyncio.run(load.measure(call, wanted, psutil.Process()))
    assert (most, under_way) == (5, 0)
    assert [figure.metric for figure in figures] == [
        "saturation",
        "cpu of all processes",
        *(f"{at}, p{n}" for at in ("one at a time", "at 50%", "at 90%") for n in (50, 99)),
    ]


def test_turns_takes_a_p99_from_the_calls_of_all_rounds(monkeypatch) -> None:
    times = iter(range(1000))

    async def one_round(subject, size):
        samples = tuple(next(times) for _ in range(size.load.singles))
        return [load.Figure("p99", "ms", samples[-2], samples)]

    monkeypatch.setattr(turns, "_round", one_round)
    report = Report("turns")
    singles = msgspec.structs.replace(turns.FULL.load, singles=200)
    size = dataclasses.replace(turns.FULL, subjects=(turns.ONE_NODE,), rounds=5, load=singles)
    asyncio.run(turns.measure(report, size))
    assert [(row.unit, row.value) for row in report.rows] == [("ms", 990), ("calls", 1000)]


def test_turns_reports_the_median_round_and_names_missing_peers(monkeypatch) -> None:
    rates = iter([30.0, 10.0, 14.0])

    async def one_round(subject, size):
        return [load.Figure(load.SATURATION, "turns/s", next(rates))]

    monkeypatch.setattr(turns, "_round", one_round)
    monkeypatch.setattr(workflows, "find_spec", lambda name: name == "temporalio" or None)
    monkeypatch.setattr(workflows.shutil, "which", lambda program: None)
    report = Report("turns")
    subjects = (turns.ONE_NODE, *(one for one in workflows.PEERS if "crewlet" not in one))
    size = dataclasses.replace(turns.QUICK, subjects=subjects, rounds=3)
    asyncio.run(turns.measure(report, size))
    assert [(row.subject, row.metric, row.value) for row in report.rows] == [
        ("crewlet, 1 node", "saturation", 14.0),
        ("crewlet, 1 node", "saturation, slowest round", 10.0),
        ("crewlet, 1 node", "saturation, fastest round", 30.0),
        ("dbos, sqlite", "missing: not installed (pip install '.[bench]')", None),
        ("dbos, postgres", "missing: not installed (pip install '.[bench]')", None),
        ("dbos, postgres, webhook", "missing: not installed (pip install '.[bench]')", None),
        ("temporal, sqlite", "missing: no temporal on the PATH", None),
    ]
