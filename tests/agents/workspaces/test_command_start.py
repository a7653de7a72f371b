"""The work around each sandboxed command, counted."""

import asyncio
import subprocess
import sys
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import psutil
import pytest

from crewlet.agents.gateway import relay
from crewlet.agents.processes import process_group
from crewlet.agents.workspaces.sandbox.confinement import confined, existing
from tests.agents.workspaces.conftest import needs_bwrap, sh

pytestmark = pytest.mark.real


def relayed(*argv: str) -> subprocess.CompletedProcess[str]:
    python = [sys.executable, "-I", "-S", "-X", "importtime"]
    words = [*python, relay.__file__, "0,0,0,,,/a,b", *argv]
    return subprocess.run(words, capture_output=True, text=True)


def test_the_relay_imports_no_slow_module() -> None:
    imported = set(relayed("true").stderr.split())
    assert "os" in imported
    assert not imported & {"re", "enum", "typing", "pathlib", "subprocess", "threading"}


@pytest.mark.parametrize(
    ("script", "code"), [("exit 3", 3), ("kill -PIPE $$", 141), ("kill -TERM $$", 143)]
)
def test_the_relay_ends_like_its_program(script, code) -> None:
    assert relayed("sh", "-c", script).returncode == code


def test_the_relay_names_a_missing_program() -> None:
    ended = relayed("no-such-program")
    assert ended.returncode == 127
    assert "cannot start no-such-program" in ended.stderr


@needs_bwrap
@pytest.mark.skipif(sys.platform != "linux", reason="only bwrap has mounts")
def test_only_a_mount_that_changes_nothing_is_left_out(tmp_path) -> None:
    sh(tmp_path, "mkdir -p same open/kept hidden/shown hidden/not; echo secret > same/key")
    script = f"cd {tmp_path}; touch same/x open/x open/kept/x; find . -name x"
    argv = confined(
        ["sh", "-c", f"{script}; ls hidden; cat same/key"],
        writable=[tmp_path / "open"],
        readable=[tmp_path / name for name in (".", "same", "open/kept", "hidden/shown")],
        hidden=[tmp_path / "hidden", tmp_path / "same/key"],
    )
    assert subprocess.run(argv, capture_output=True).stdout.split() == [b"./open/x", b"shown"]
    assert str(tmp_path / "same") not in argv
    assert "/usr/bin" not in argv


@needs_bwrap
def test_a_program_in_a_hidden_folder_starts_through_its_link(tmp_path) -> None:
    sh(tmp_path, "mkdir real; cp /bin/echo real/echo; ln -s real bin")
    program = tmp_path / "bin/echo"
    paths = {"writable": [], "readable": [program], "hidden": [tmp_path]}
    argv = confined([str(program), "started"], **paths)
    assert subprocess.run(argv, capture_output=True).stdout == b"started\n"


@pytest.mark.parametrize(("afterwards", "waits"), [([1, 7], 0), ([1, 7, 8], 1)])
def test_zombies_are_waited_for_only_after_a_fork(monkeypatch, afterwards, waits) -> None:
    monkeypatch.setattr(process_group, "_exists", lambda group: True)
    monkeypatch.setattr(process_group, "_states", lambda group: [])
    monkeypatch.setattr(psutil, "pids", Mock(side_effect=[[1, 7], *[afterwards] * 3]))
    monkeypatch.setattr(asyncio, "sleep", sleep := AsyncMock())
    assert asyncio.run(process_group.left_in(7)) == 0
    assert sleep.await_count == waits


def test_a_path_is_resolved_as_the_system_does(tmp_path, monkeypatch) -> None:
    sh(tmp_path, "mkdir -p a/b/c; ln -s a/b link; ln -s ../../link/c a/b/up; ln -s / root")
    monkeypatch.chdir(tmp_path)
    names = ["a/b", "link/c", "link/..", "link/../b/up", "root/usr", str(tmp_path / "link/up/..")]
    for name in names:
        assert existing([Path(name), Path("root"), Path("none")]) == {Path(name).resolve()}


def relay_with(stdin: bytes) -> subprocess.CompletedProcess[bytes]:
    words = [sys.executable, "-I", "-S", relay.__file__, "0,0,0,,,"]
    return subprocess.run(words, input=stdin, capture_output=True)


@pytest.mark.certifies(3206)
def test_a_waiting_relay_runs_a_whole_request_or_nothing() -> None:
    request = relay.request_for(["printf", "[%s]", "a b\n", "", "ü"])
    assert relay_with(request).stdout.decode() == "[a b\n][][ü]"
    for cut in (0, request.index(b"a b"), len(request) - 1):
        assert relay_with(request[:cut]).stdout == b""
