"""The branch for macOS, run on Linux without the names that only Linux has."""

import asyncio
import json
import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from crewlet.agents.gateway import closed_sandbox, ports
from crewlet.agents.workspaces.sandbox import confinement as sandbox
from crewlet.agents.workspaces.sandbox import seatbelt
from crewlet.cli.setup import doctor_sandbox
from crewlet.cli.setup.doctor_turns import try_turns
from crewlet.company import parse_company
from tests.agents.workspaces.conftest import origin  # noqa: F401 - a fixture
from tests.agents.workspaces.test_model_seat import Seat
from tests.doubles import sandbox_exec

# ruff: noqa: F811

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
    """A `sandbox-exec` that enforces the profile's folders and ports."""
    if not sandbox_exec.is_possible():
        pytest.skip("this kernel's Landlock cannot limit ports")
    program = tmp_path / "sandbox-exec"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} -IS {sandbox_exec.__file__} "$@"\n')
    program.chmod(0o700)
    for module in (sandbox, seatbelt, closed_sandbox, ports, doctor_sandbox):
        monkeypatch.setattr(module, "syscalls", SimpleNamespace(MACOS=True))
    monkeypatch.setattr(seatbelt, "PROGRAM", str(program))


def allows(argv, operation, path):
    """Evaluate the profile's rules for folders: the last one that matches decides."""
    parameters = dict(word.split("=", 1) for word in argv if re.match(r"P\d+=", word))
    rule = rf'\((allow|deny) {re.escape(operation)} .*\(param "(P\d+)"\)'
    rules = re.findall(rule, argv[argv.index("-p") + 1])
    matching = [verdict for verdict, name in rules if path.is_relative_to(parameters[name])]
    return matching[-1:] == ["allow"]


def test_the_innermost_path_decides_in_the_profile(macos, tmp_path):
    home = tmp_path / 'a") (allow default'
    checkout = home / "data" / "checkout"
    checkout.mkdir(parents=True)
    (home / ".env").touch()
    paths = {"writable": [checkout], "readable": [home], "hidden": [home / "data", home / ".env"]}
    argv = sandbox.confined(["true"], **paths)
    assert "allow default" not in argv[argv.index("-p") + 1]
    for path, read, write in [
        (checkout / "file", True, True),
        (home / "notes", True, False),
        (home / ".env", False, False),
        (home / "data" / "broker", False, False),
        (Path("/usr/bin/git"), True, False),
        (Path("/Users/ada/.ssh/id_ed25519"), False, False),
    ]:
        assert (allows(argv, "file-read*", path), allows(argv, "file-write*", path)) == (
            read,
            write,
        )
    assert not allows(argv, "network-outbound", Path("/private/var/run/docker.sock"))


def test_a_closed_network_leaves_only_the_gateways_port(macos):
    paths = {"writable": [], "readable": [], "hidden": []}
    argv = sandbox.confined(["true"], ports=[4711], **paths)
    assert re.findall(r'(?:remote|local) ip "(.*?)"', argv[argv.index("-p") + 1]) == [
        "localhost:4711"
    ]


def test_a_command_keeps_its_input_and_exit_code_and_loses_its_temporary_files(macos):
    script = 'read line; touch "$TMPDIR/x"; echo "$line $CREWLET_SANDBOX $TMPDIR"; exit 7'
    paths = {"writable": [], "readable": [], "hidden": []}
    argv = sandbox.confined(["sh", "-c", script], **paths)
    done = subprocess.run(argv, input="hi\n", capture_output=True, text=True, check=False)
    line, mark, temporary = done.stdout.split()
    assert (done.returncode, line, mark, Path(temporary).exists()) == (7, "hi", "1", False)


SERVE = "s = socket.create_server(('127.0.0.1', 0)); socket.create_connection(s.getsockname())"


def python(code):
    return f'{os.path.realpath(sys.executable)} -Sc "import socket; {code}"'


def results(home, *commands, network=("loopback",)):
    calls = [("run", {"command": one}) for one in commands]
    return Seat(home, *calls, network=list(network), read=[]).work()


@pytest.mark.certifies(1122)
def test_a_test_can_serve_on_loopback_only_with_that_entry(macos, origin, tmp_path):
    assert results(tmp_path, python(SERVE)) == ["[exit code 0]"]
    assert "PermissionError" in results(tmp_path, python(SERVE), network=[])[0]


@pytest.mark.certifies(1122)
def test_loopback_leaves_the_ports_of_the_node_closed(macos, origin, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as of_the_node:
        connect = python(f"socket.create_connection({of_the_node.getsockname()})")
        assert "PermissionError" in results(tmp_path, connect)[0]


@pytest.mark.certifies(1122)
def test_a_gateway_that_opens_later_is_closed_too(macos):
    closed = ports.own_ports()
    with ports.gateway_listener(1) as later:
        assert later.getsockname()[1] in closed


@pytest.mark.parametrize(("network", "warnings"), [([], 1), (["loopback"], 0)])
def test_doctor_says_when_a_test_could_not_listen(macos, origin, tmp_path, network, warnings):
    workspace = {"repo": "origin.git", "network": network, "read": []}
    dev = {"name": "Dev", "workspace": workspace, "handler": {"command": ["true"]}}
    company = parse_company(json.dumps({"name": "A", "roles": [dev]}))
    found = []
    asyncio.run(try_turns(company, tmp_path, found.append, offline=True))
    fixes = [one.fix[:12] for one in found if one.check in ("sandbox of dev", "limits of dev")]
    assert fixes == ["add loopback"] * warnings, found
    assert found[-1].state == "ok"


def test_folders_above_the_checkout_can_be_listed_but_not_read(macos, origin, tmp_path):
    listed, read = results(tmp_path, "ls ..", "cat ../*.json")
    assert listed.endswith(".json\n[exit code 0]")
    assert "Permission denied" in read


@pytest.mark.parametrize("options", ["", "-d", "-dt build", "-q -t build"])
def test_mktemp_is_given_the_sandboxs_own_folder(macos, options):
    """Linux's `mktemp` refuses these prefixes, and would otherwise fill in ten characters."""
    script = f'made=$(mktemp {options}) && test -e "$made" && echo "${{made#$TMPDIR}}"'
    paths = {"writable": [], "readable": [], "hidden": []}
    argv = sandbox.confined(["sh", "-c", script], **paths)
    assert re.fullmatch(r"/(tmp|build)\.\w{8}\n", subprocess.check_output(argv, text=True))


@pytest.mark.skipif(not shutil.which("java"), reason="Java is not installed")
def test_java_takes_the_sandboxs_folder_and_ipv4(macos, origin, tmp_path):
    (settings,) = results(tmp_path, "java -XshowSettings:properties -version")
    assert "java.io.tmpdir = /tmp/crewlet-" in settings
    assert "java.net.preferIPv4Stack = true" in settings


def test_a_closed_profile_allows_what_those_of_codex_and_sandbox_runtime_both_do():
    argv = seatbelt.command(["true"], {}, ports=[], variable="M")
    profile = argv[argv.index("-p") + 1]
    words = set(re.findall(r"[\w.*/-]+", profile))
    prefixes = tuple(re.findall(r'sysctl-name-prefix "(.*?)"', profile))
    shared = """
        process-exec process-fork process-info* signal ipc-posix-sem user-preference-read pseudo-tty
        /dev/null /dev/ptmx /dev/ttys RootDomainUserClient com.apple.PowerManagement.control
        com.apple.system.opendirectoryd.libinfo hw.ncpu hw.memsize hw.optional.arm.FEAT_AES
        kern.argmax kern.hostname kern.maxfilesperproc kern.maxproc kern.osproductversion
        kern.osvariant_status kern.secure_kernel kern.usrstack64 kern.version kern.proc.pid.1
        kern.proc.pgrp.1 machdep.cpu.brand_string net.routetable.0 sysctl.proc_cputype vm.loadavg
    """
    assert [
        one for one in shared.split() if one not in words and not one.startswith(prefixes)
    ] == []
    assert profile.count("(") == profile.count(")")
