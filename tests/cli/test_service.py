"""A service works as the node did in the terminal, and the machine stays awake for its turns."""

import asyncio
import plistlib
import shutil
import subprocess
from pathlib import Path

import pytest

from actors import syscalls
from crewlet.cli import service
from crewlet.node import awake

SHELL = {
    "HTTPS_PROXY": "http://ada:p%40ss@proxy.test:3128",
    "no_proxy": ".corp.test",
    "TZ": "Asia/Tokyo",
    "LANG": "de_DE.UTF-8",
}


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
