"""A command says when its `remember:` stores no lesson."""

import json

import pytest

from actors.admin.protocol import End
from crewlet.cli.commands import run_line
from crewlet.cli.common import node_client
from tests.cli.operated import operated

pytestmark = pytest.mark.certifies(1927)


@pytest.mark.parametrize(
    ("verb", "text", "said"),
    [
        ("run.answer", "no: remember: add a docstring", "only for this work"),
        ("workspace.decide", "no: **Remember**: tabs", "only for this work"),
        ("seat.tell", "remember: tabs", "only for this work"),
        ("send", "Fix it. Remember: tabs", "must begin a line"),
        ("send", "remember: " + "x" * 501, "over 500"),
        ("send", "remember: this:\n```\nx\n```", "incomplete"),
        ("send", "remember: this.\n```\nx\n```", "kept without the code block"),
        ("send", "remember:\n\ntabs", "no words"),
        ("send", "remember: tabs", ""),
        ("run.answer", "no: I remember that", ""),
        ("lesson.add", "remember: tabs", ""),
    ],
    ids=lambda value: value[:20],
)
def test_the_notice_names_the_reason(verb, text, said, monkeypatch, capsys, tmp_path):
    chart = json.dumps({"seats": [{"handle": "dev", "remembers": True}]}).encode()

    def reply(*_, **__):
        yield chart
        return End()

    monkeypatch.setattr("actors.admin.AdminClient.call_raw", reply)
    list(node_client.ask(tmp_path, verb, {"handle": "dev", "text": text}))
    out, err = capsys.readouterr()
    assert (out, said in err, "crewlet lesson add dev" in err) == ("", True, bool(said))


@pytest.mark.real
@pytest.mark.parametrize("memory", [True, False])
def test_on_a_node(memory, tmp_path, monkeypatch, capsys):
    def is_told(line):
        assert run_line(line) == 0
        return "crewlet lesson add" in capsys.readouterr().err

    monkeypatch.setenv("CREWLET_DATA", str(tmp_path / "data"))
    with operated(tmp_path / "data", more=f"project: ENG\nmemory: {memory}\n"):
        assert is_told("work new Crash -b 'Remember: tabs'")
        assert is_told("work comment ENG-1 'remember: tabs'")
        assert is_told("work comment ENG-1 '@dev remember: tabs'") != memory
        assert is_told("work set ENG-1 -a dev -m 'remember: tabs'") != memory
        assert is_told("send dev 'remember: tabs'") != memory
