"""`crewlet up --reload`."""

import signal
import subprocess
import sys

import pytest

from crewlet.cli.common.exits import Failed
from crewlet.cli.running import reload

CREWLET = [sys.executable, "-m", "crewlet"]


def test_only_the_users_own_code_is_watched(tmp_path, monkeypatch):
    watched = ["company.yaml", "desk.py", "shop/tools.py"]
    others = ["notes.md", ".git/a.py", "data/checkout/a.py", "env/pyvenv.cfg", "env/lib/a.py"]
    for name in (*watched, *others):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    arguments = tmp_path, [tmp_path / "company.yaml"], tmp_path / "data"
    assert sorted(reload.stamps(*arguments)) == [tmp_path / name for name in watched]
    monkeypatch.setattr(reload, "MAX_ENTRIES", 3)
    with pytest.raises(Failed, match="a folder of its own"):
        reload.stamps(*arguments)


@pytest.mark.long
@pytest.mark.timeout(400)
def test_an_edit_restarts_the_node_and_a_mistake_does_not_end_the_command(tmp_path):
    company = 'name: Shop\nroles: [{name: Desk, handler: {python: "desk:work"}}]\n'
    (tmp_path / "company.yaml").write_text(company)
    (code := tmp_path / "desk.py").write_text("def work(turn): return 'one'")
    options = {
        "cwd": tmp_path,
        "stdout": subprocess.PIPE,
        "stderr": subprocess.STDOUT,
        "text": True,
    }

    def until(text):
        assert any(text in line for line in up.stdout), text

    def answer():
        until("dashboard")
        return subprocess.run([*CREWLET, "send", "desk", "hi", "--wait"], **options).stdout

    with subprocess.Popen([*CREWLET, "up", "--reload", "--port", "0"], **options) as up:
        try:
            assert answer() == "one\n"
            code.write_text("def work(turn) return")
            until("desk.py has changed")
            until("it starts again when a file changes")
            code.write_text("def work(turn): return 'three'")
            assert answer() == "three\n"
        finally:
            up.send_signal(signal.SIGINT)
        until("stopped")
    assert up.returncode == 0
