"""A command that cannot read a part of its output says so, and prints the rest."""

import json

import pytest

from crewlet.cli.app import run
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import NoReply, NotServed, UnknownVerb
from crewlet.turns.runs.publication import MERGE

pytestmark = [pytest.mark.quick, pytest.mark.certifies(4710)]

ITEM = {"key": "ENG-1", "state": "open", "comments": []}
REQUEST = {"id": "approval-1", "tool": MERGE}


@pytest.mark.parametrize(
    ("error", "is_told"),
    [(Failed, True), (NoReply, True), (NotServed, False), (UnknownVerb, False)],
)
@pytest.mark.parametrize(
    ("line", "row", "missing"),
    [
        ("work show ENG-1", ITEM, "all details of ENG-1"),
        ("todo", REQUEST, "the changes to protected files"),
    ],
)
def test_a_failed_read_is_named(monkeypatch, capfd, line, row, missing, error, is_told):
    def fail(*args):
        raise error("the log is busy")

    monkeypatch.setattr("crewlet.cli.common.state.StateCall.__call__", lambda *args: {**ITEM})
    monkeypatch.setattr("crewlet.cli.decisions.todo.needs", lambda *args: [REQUEST])
    monkeypatch.setattr("crewlet.cli.decisions.needs.ask", fail)
    monkeypatch.setattr("crewlet.cli.work.code.ask", fail)

    assert run([*line.split(), "-o", "jsonl"]) == 0

    out, err = capfd.readouterr()
    assert json.loads(out) == row
    assert err == (f"crewlet: could not read {missing}: the log is busy\n" if is_told else "")
