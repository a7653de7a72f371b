"""The replay of a history, and the count of an item's checks."""

import asyncio
import json

import pytest

from benchmarks import replay
from benchmarks.report import Report
from benchmarks.task_counts import count_checks, measure_flushes
from benchmarks.task_large import measure_large
from crewlet.agents.workspaces import durable
from crewlet.common import disk
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.features.landing.checks.shop import make_repository

pytestmark = [pytest.mark.real, needs_bwrap]


def test_each_commit_of_source_code_gets_its_outcome(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(replay.logs, "configure", lambda: None)
    make_repository(app := tmp_path / "app", "! grep -s BUG a.py")
    for change in ("touch a.py", "touch notes.md", "touch b.py uv.lock", "echo BUG > a.py"):
        sh(app, f"{change}; git add .; git commit -qm Change")
    assert replay.main([str(app), "--check", "sh check.sh", "--json"]) == 0
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [row["outcome"] for row in rows] == ["unattended", "asked", "failed"]


def test_an_approved_item_is_checked_once(tmp_path):
    report = Report("task")
    asyncio.run(count_checks(report, tmp_path / "a"))
    assert [row.value for row in report.rows] == [1]


def test_an_item_takes_at_most_thirty_git_commands(tmp_path):
    report = Report("task")
    asyncio.run(measure_large(report, tmp_path, items=1))
    counts = {row.metric: row.value for row in report.rows}
    assert counts["git commands of an item"] <= 30


def test_the_items_without_flushes_make_none(tmp_path, monkeypatch):
    flushed = []
    monkeypatch.setattr(disk, "flush_to_disk", lambda _: flushed.append(durable.flush_settings()))
    report = Report("task")
    asyncio.run(measure_flushes(report, tmp_path / "a", pairs=1))
    assert flushed
    assert all(flushed)
    assert [row.metric for row in report.rows] == ["to merged, without flushes", "with them"]
