"""The branch for macOS, run on Linux without the names that only Linux has."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from actors import syscalls
from crewlet.agents.workspaces import sandbox, seatbelt

pytestmark = pytest.mark.real

DOUBLE = Path(__file__).parents[1] / "doubles" / "macos"
CREWLET = (sys.executable, "-m", "crewlet")
PING = {"jsonrpc": "2.0", "id": 1, "method": "ping"}


def test_a_node_runs_a_command_with_its_tools_and_takes_its_broker_with_it(tmp_path):
    folder = tmp_path / ("long" * 30)
    folder.mkdir()
    script = f"(echo '{json.dumps(PING)}'; cat hold) | {' '.join(CREWLET)} mcp | (head -1; :>hold)"
    os.mkfifo(folder / "hold")
    seat = {"name": "Dev", "handler": {"command": ["sh", "-c", script]}}
    (folder / "c.yaml").write_text(json.dumps({"name": "Acme", "roles": [seat]}))
    how = {"cwd": folder, "env": os.environ | {"PYTHONPATH": str(DOUBLE)}, "text": True}
    up = [*CREWLET, "up", "c.yaml", "--port", "0"]
    with subprocess.Popen(up, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **how) as node:
        try:
            assert any("Acme" in line for line in node.stdout)
            answer = subprocess.check_output([*CREWLET, "send", "dev", "hi", "--wait"], **how)
            children = psutil.Process(node.pid).children(recursive=True)
            assert {"nats-server", "sh"} <= {child.name() for child in children}
        finally:
            node.kill()
    assert '"id":1' in answer.replace(" ", "")
    for child in psutil.wait_procs(children, timeout=3)[1]:
        assert child.status() == psutil.STATUS_ZOMBIE


@pytest.fixture
def macos(monkeypatch, tmp_path):
    """A `sandbox-exec` that checks its arguments and confines nothing."""
    program = tmp_path / "sandbox-exec"
    program.write_text(
        '#!/bin/sh\nwhile [ "$1" = -D ]; do shift 2; done\n'
        '[ "$1 $3" = "-p --" ] || exit 64\nshift 3; exec "$@"\n'
    )
    program.chmod(0o700)
    monkeypatch.setattr(syscalls, "MACOS", True)
    monkeypatch.setattr(seatbelt, "PROGRAM", str(program))


def allows(argv, operation, path):
    """Evaluate the profile's rules for folders: the last one that matches decides."""
    parameters = dict(word.split("=", 1) for word in argv if re.match(r"P\d+=", word))
    rule = rf'\((allow|deny) {re.escape(operation)} .*\(param "(P\d+)"\)'
    rules = re.findall(rule, argv[argv.index("-p") + 1])
    matching = [verdict for verdict, name in rules if path.is_relative_to(parameters[name])]
    return matching[-1:] == ["allow"]


@pytest.mark.parametrize("closed", [None, []])
def test_the_innermost_path_decides_in_the_profile(macos, tmp_path, closed):
    home = tmp_path / 'a") (allow default'
    checkout = home / "data" / "checkout"
    checkout.mkdir(parents=True)
    (home / ".env").touch()
    paths = {"writable": [checkout], "readable": [home], "hidden": [home / "data", home / ".env"]}
    argv = sandbox.confined(["true"], mode="required", closed=closed, **paths)
    assert "allow default" not in argv[argv.index("-p") + 1]
    for path, read, write in [
        (checkout / "file", True, True),
        (home / "notes", True, False),
        (home / ".env", False, False),
        (home / "data" / "broker", False, False),
        (Path("/usr/bin/git"), True, False),
        (Path("/Users/ada/.ssh/id_ed25519"), closed is None, False),
    ]:
        assert (allows(argv, "file-read*", path), allows(argv, "file-write*", path)) == (
            read,
            write,
        )
    assert not allows(argv, "network-outbound", Path("/private/var/run/docker.sock"))


def test_a_closed_network_leaves_only_the_gateways_port(macos):
    paths = {"writable": [], "readable": [], "hidden": []}
    argv = sandbox.confined(["true"], mode="required", offline=True, port=4711, **paths)
    assert re.findall(r'(?:remote|local) ip "(.*?)"', argv[argv.index("-p") + 1]) == [
        "localhost:4711"
    ]


def test_a_command_keeps_its_input_and_exit_code_and_loses_its_temporary_files(macos):
    script = 'read line; touch "$TMPDIR/x"; echo "$line $CREWLET_SANDBOX $TMPDIR"; exit 7'
    paths = {"writable": [], "readable": [], "hidden": []}
    argv = sandbox.confined(["sh", "-c", script], mode="required", **paths)
    done = subprocess.run(argv, input="hi\n", capture_output=True, text=True, check=False)
    line, mark, temporary = done.stdout.split()
    assert (done.returncode, line, mark, Path(temporary).exists()) == (7, "hi", "1", False)
