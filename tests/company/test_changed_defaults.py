"""`crewlet check` names the edit where a default has changed."""

import pytest
from click.testing import CliRunner

from crewlet.cli.check import check

MODEL = "models: {m: {openai: gpt-5.4, key: '${SHARED}'}}\n"
REPO = "workspace: {repo: 'https://github.com/a/b', token: '${SHARED}'}\n"
CAT = "handler: {command: [cat]}\n"
BACKLOG = MODEL + "handler: {agent: {models: [m]}}\nproject: ENG\n"


@pytest.mark.parametrize(
    ("company", "node", "edit"),
    [
        (CAT + "tools: {s: {command: [cat, notes.db], read: [a]}}", "", "`cwd: company`"),
        (CAT + "tools: {s: {command: [cat], cwd: own, write: [a], approve: [a]}}", "", "doctor"),
        (CAT, "stream: {event_retention_hours: 24}", "remove the key to keep 30 days"),
        (MODEL + "handler: {command: [sh, run.sh]}", "", "sh does not get SHARED"),
        (MODEL + CAT + "notify: {command: [sh, run.sh]}", "", "sh does not get SHARED"),
        (REPO + "handler: {program: claude}", "", "add GH_TOKEN to `pass_env`"),
        (MODEL + CAT + "tools: {s: {command: [cat], cwd: own, read: [a]}}", "", ""),
        (CAT + "workspace: {repo: .}", "", "`setup: ln -sfn /opt/env .venv`"),
        (BACKLOG, "", "`{event: tracker/item.created, to: YOUR_HANDLE}`"),
        (BACKLOG + "routes: [{event: tracker/item.created, to: dev}]", "", ""),
    ],
)
def test_the_edit_is_named_and_the_file_stays_valid(tmp_path, monkeypatch, company, node, edit):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.prefix", "/opt/env")
    monkeypatch.setenv("PATH", "/opt/env/bin", prepend=":")
    monkeypatch.setenv("SHARED", "a-key-of-the-node")
    (tmp_path / "run.sh").write_text("ask --key $SHARED")
    (tmp_path / "c.yaml").write_text(f"name: T\nroles: [{{name: dev}}]\n{company}")
    (tmp_path / "n.yaml").write_text(node)
    result = CliRunner().invoke(
        check, ["c.yaml", "--node", "n.yaml", "--file-only", "--strict"], standalone_mode=False
    )
    assert result.return_value == 0, (result.output, result.exception)
    assert edit in result.stderr if edit else result.stderr == ""
