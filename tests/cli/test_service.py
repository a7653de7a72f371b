"""A service works as the node did in the terminal, and the machine stays awake for its turns."""

import asyncio
import json
import os
import plistlib
import shutil
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from actors import syscalls
from crewlet.cli.running import service
from crewlet.node.process import awake
from crewlet.turns.outages.rules import Outage
from crewlet.turns.running import SeatTally
from tests.cli.test_check import crewlet  # noqa: F401 - a fixture
from tests.doubles import service_manager

# ruff: noqa: F811

SHELL = {
    "HTTPS_PROXY": "http://ada:p%40ss@proxy.test:3128",
    "no_proxy": ".corp.test",
    "TZ": "Asia/Tokyo",
    "LANG": "de_DE.UTF-8",
    "JAVA_HOME": "/opt/jdk",
    "PYENV_ROOT": "/opt/pyenv",
    "PYENV_VERSION": "3.12",
    "SSH_AUTH_SOCK": "/nowhere/agent",
    "GIT_SSH_COMMAND": "ssh -i work",
    "DOCKER_CONTEXT": "rootless",
    "AWS_PROFILE": "work",
    "ANTHROPIC_BASE_URL": "https://ada:p%40ss@models.test",
    "OTEL_SERVICE_NAME": "acme",
}
INSTALL = ("service", "install", "--node", "node.yaml", "-o", "json")
NOW = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.fixture
def text(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    for name, value in {**SHELL, "PIP_CERT": "ca.pem", "OPENAI_API_KEY": "sk-x"}.items():
        monkeypatch.setenv(name, value)

    def made(*, macos):
        monkeypatch.setattr(syscalls, "MACOS", macos)
        return service.Service(tmp_path / "data").text(["/bin/true"], tmp_path)

    return made


def test_a_service_gets_the_shells_network_and_locale_but_no_key(text, tmp_path):
    wanted = {**SHELL, "PIP_CERT": str(tmp_path / "ca.pem")}
    job = text(macos=True)
    assert plistlib.loads(job.encode())["EnvironmentVariables"].items() >= wanted.items()
    unit = text(macos=False)
    for name, value in wanted.items():
        assert f'Environment="{name}={value}"\n'.replace("%", "%%") in unit
    assert "sk-x" not in unit + job
    assert "40ss" not in service._PASSWORD.sub(r"\1", unit + job)


def test_the_ssh_agent_of_launchd_is_left_to_each_login(text, monkeypatch):
    monkeypatch.setenv("SSH_AUTH_SOCK", "/private/tmp/com.apple.launchd.abc/Listeners")
    assert "SSH_AUTH_SOCK" not in text(macos=True)


@pytest.mark.parametrize("name", ["DATABASE_URL", "OTEL_EXPORTER_OTLP_HEADERS", "HF_TOKEN"])
@pytest.mark.certifies(1120)
def test_a_variable_that_the_service_does_not_get_is_named(crewlet, monkeypatch, name):
    crewlet("init", "--handler", "python")
    monkeypatch.setenv(name, "a private value")
    _, out, err = crewlet("service", "install", "--dry-run")
    assert name in err
    assert "a private value" not in out + err


def test_wsl_is_told_its_idle_settings(crewlet, monkeypatch):
    crewlet("init", "--handler", "python")
    monkeypatch.setattr("platform.release", lambda: "6.6.87.2-microsoft-standard-WSL2")
    assert "instanceIdleTimeout=-1" in crewlet("service", "install", "--dry-run")[2]


@pytest.fixture(params=["systemd", "launchd"])
def job(request, crewlet, tmp_path, monkeypatch):
    """A company and a service manager. Returns a function for the process of its job, if any."""
    state = tmp_path / "manager"
    state.mkdir()
    for name in ("systemctl", "journalctl", "launchctl"):
        script = f'#!/bin/sh\nexec {sys.executable} -P {service_manager.__file__} {state} "$@"\n'
        (state / name).write_text(script)
        (state / name).chmod(0o700)
    monkeypatch.setenv("PATH", f"{state}:{os.environ['PATH']}")
    monkeypatch.setenv("HOME", str(state))
    monkeypatch.delenv("XDG_CONFIG_HOME", raising=False)
    crewlet("init", "my 100% $x", "--handler", "python")
    monkeypatch.chdir("my 100% $x")
    Path("node.yaml").write_text("api: {port: 0}")
    monkeypatch.setattr(service, "syscalls", SimpleNamespace(MACOS=request.param == "launchd"))
    yield lambda: service_manager.running(state)
    service_manager.stop(state, wait=True)


@pytest.mark.real
@pytest.mark.certifies(1120)
def test_a_second_install_gives_a_running_node_the_new_toolchain(crewlet, job, monkeypatch):
    crewlet(*INSTALL)
    monkeypatch.setenv("PYENV_VERSION", "3.13")
    code, out, err = crewlet(*INSTALL)
    assert code == 0, err
    assert crewlet("status")[0] == 0
    assert job().environ()["PYENV_VERSION"] == "3.13"
    crewlet("service", "uninstall")
    assert job() is None
    assert not Path(json.loads(out)["file"]).exists()


@pytest.mark.real
@pytest.mark.certifies(1120)
def test_a_node_that_exits_is_not_installed_and_its_log_is_shown(crewlet, job):
    Path("node.yaml").write_text("no_such_key: 1")
    code, _, err = crewlet(*INSTALL)
    assert code == 1
    assert "no_such_key" in err
    assert "no service is installed" in crewlet("service", "uninstall")[2]


@pytest.mark.real
@pytest.mark.certifies(1120)
def test_a_failed_install_puts_the_earlier_service_back(crewlet, job):
    file = Path(json.loads(crewlet(*INSTALL)[1])["file"])
    earlier = file.read_text()
    Path("wrong.yaml").write_text("no_such_key: 1")
    assert crewlet("service", "install", "--node", "wrong.yaml")[0] == 1
    assert file.read_text() == earlier
    assert job().cmdline()[-1].endswith("node.yaml")


@pytest.mark.real
def test_launchd_is_given_no_reason_to_repeat_an_invalid_file(crewlet, monkeypatch):
    crewlet("init", "--handler", "python")
    monkeypatch.setattr(syscalls, "MACOS", True)
    job = plistlib.loads(crewlet("service", "install", "--dry-run")[1].encode())
    Path("company.yaml").write_text("no_such_key: 1")
    done = subprocess.run(job["ProgramArguments"], capture_output=True, text=True, check=False)
    assert "no_such_key" in done.stderr
    assert done.returncode == 0


@pytest.mark.parametrize(
    ("hold", "lasted_h", "wait_h", "stays_awake"),
    [
        ("provider", 3, 0.1, True),
        ("provider", 13, 0.1, False),
        ("budget", 0, 2, True),
        ("budget", 0, 200, False),
        ("setup", 0, 0.01, False),
    ],
)
def test_the_machine_stays_awake_for_a_hold_that_may_end_tonight(
    hold, lasted_h, wait_h, stays_awake
):
    since = NOW - timedelta(hours=lasted_h)
    outage = Outage(since=since, reason="", at=NOW, wait_s=wait_h * 3600, hold=hold)
    assert awake.tries_again(outage, SeatTally(), NOW) == stays_awake


def test_the_machine_stays_awake_until_the_retry_of_a_failed_turn():
    failed = SeatTally(last_turn=NOW, failure="exit 1")
    assert awake.tries_again(None, failed, NOW + timedelta(seconds=29))
    assert not awake.tries_again(None, failed, NOW + timedelta(hours=1))


def test_a_command_that_runs_out_of_memory_does_not_stop_the_service(text):
    assert "\nOOMPolicy=continue\n" in text(macos=False)


def test_both_units_let_runs_outlive_the_node(text):
    example = Path(__file__).parents[2] / "examples/crewlet.service"
    assert "\nKillMode=process\n" in text(macos=False)
    assert service.LIFECYCLE in example.read_text()


@pytest.mark.real
@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
def test_systemd_accepts_the_unit(text, tmp_path):
    (unit := tmp_path / "a.service").write_text(text(macos=False))
    done = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, check=True)
    assert b"a.service" not in done.stderr


@pytest.mark.real
def test_the_first_inhibitor_that_works_runs_only_while_a_turn_does(monkeypatch, tmp_path):
    monkeypatch.setattr(awake, "LOOK_S", 0.01)
    held = tmp_path / "held"
    commands = [[str(tmp_path / "missing")], ["false"]]
    commands.append(["sh", "-c", 'touch "$0"; cat; rm "$0"', str(held)])

    async def main():
        busy = False
        looked = asyncio.Event()
        task = asyncio.create_task(awake.keep_awake(lambda: looked.set() or busy, commands))
        for busy in (True, False, True):
            while held.exists() != busy:
                assert not task.done()
                await asyncio.sleep(0.01)
        # asyncio kills a child whose start is cancelled, and this one would leave its file.
        looked.clear()
        await looked.wait()
        task.cancel()
        await asyncio.wait([task])
        assert not held.exists()

    asyncio.run(main())
