"""What `crewlet alarms` prints, and its exit codes."""

import json

import pytest

from crewlet.cli.commands import run_line
from crewlet.cli.common.exits import Failed

ROW = {
    "code": "dead_letters",
    "since": "2030-01-31T09:00:00.5Z",
    "text": "1 dead letter of dev; the newest: \x1b[2Jboom",
    "fix": "`crewlet dlq show 1`",
    "node": "n1",
}


@pytest.fixture
def answers(monkeypatch):
    given = []

    def ask(data, verb):
        for one in given:
            if isinstance(one, Failed):
                raise one
            yield json.dumps(one).encode()

    monkeypatch.setattr("crewlet.cli.fleet.alarms.ask", ask)
    return given


def test_only_check_fails_for_an_alarm(answers, capsys):
    assert run_line("alarms --check") == 0
    assert capsys.readouterr().out == "no alarms\n"
    answers.append(ROW)
    assert (run_line("alarms"), run_line("alarms --check")) == (0, 1)
    out = capsys.readouterr().out
    assert out.startswith("failed messages on n1, since 2030-01-31 09:00:00 UTC\n")
    assert "  way out: `crewlet dlq show 1`\n" in out and "\x1b" not in out


def test_an_incomplete_list_is_printed_before_its_error(answers, capsys):
    answers += [ROW, Failed("no answer from n2", 4)]
    assert run_line("alarms -o json") == 4
    printed = capsys.readouterr()
    assert json.loads(printed.out) == [ROW] and "n2" in printed.err
