"""The client promptly reports a node whose process is stopped (SIGSTOP, Ctrl-Z)."""

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.admin import AdminClient, CallFailed, NoAnswer
from actors.admin import client as client_module
from actors.admin import unix_socket as peer

pytestmark = pytest.mark.real

SERVE = """\
import asyncio, pathlib, sys
from actors.admin import Endpoint
from tests.actors.admin.served import Verbs

async def run():
    await Endpoint(pathlib.Path(sys.argv[1]), Verbs().table()).start()
    print(flush=True)
    await asyncio.Event().wait()

asyncio.run(run())
"""


@pytest.fixture
def node(tmp_path: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A process that serves the test verbs. It is killed after the test, even if stopped."""
    command = [sys.executable, "-c", SERVE, str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            process.stdout.readline()
            yield process
        finally:
            process.kill()


def stop(process: subprocess.Popen[bytes]) -> None:
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOWAIT)


@pytest.mark.parametrize("verb", ["count", "follow"])
def test_a_stopped_node_is_reported(node: subprocess.Popen[bytes], tmp_path: Path, verb: str):
    """This includes endless calls, which have no timeout."""
    stop(node)
    calling = AdminClient(tmp_path).call_raw(
        verb, {"to": 1} if verb == "count" else {}, endless=verb == "follow"
    )
    began = time.monotonic()
    with pytest.raises(NoAnswer, match=f"{node.pid} is stopped: `kill -CONT {node.pid}`"):
        list(calling)
    assert time.monotonic() - began < client_module.SILENCE_S / 4


@pytest.mark.parametrize("endless", [False, True])
def test_a_stopped_node_is_reported_while_a_large_request_is_sent(
    node: subprocess.Popen[bytes], tmp_path: Path, endless: bool
):
    """A company file may be larger than the socket buffer."""
    stop(node)
    began = time.monotonic()
    with pytest.raises(NoAnswer, match=f"{node.pid} is stopped"):
        list(AdminClient(tmp_path).call_raw("count", {"to": "x" * (1 << 20)}, endless=endless))
    assert time.monotonic() - began < client_module.SILENCE_S / 4


def test_a_request_larger_than_the_socket_buffer_arrives_whole(
    node: subprocess.Popen[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(client_module, "PROCESS_CHECK_S", 0.05)
    text = "x" * (1 << 20)
    with pytest.raises(CallFailed, match="Expected `int`"):
        list(AdminClient(tmp_path).call("count", {"to": text}))


def test_a_follower_reports_that_its_node_was_stopped(
    node: subprocess.Popen[bytes], tmp_path: Path
):
    following = AdminClient(tmp_path).call_raw("follow", endless=True)
    assert next(following)
    stop(node)
    with pytest.raises(NoAnswer, match="is stopped"):
        next(following)


def test_a_full_backlog_of_a_stopped_node_is_reported(
    node: subprocess.Popen[bytes], tmp_path: Path
):
    stop(node)
    waiting = []
    try:
        with pytest.raises(BlockingIOError):
            while len(waiting) < 10_000:
                caller = socket.socket(socket.AF_UNIX)
                waiting.append(caller)
                caller.setblocking(False)
                caller.connect(str(tmp_path / "crewlet.sock"))
        with pytest.raises(NoAnswer, match="accepts no connections: its process is stopped"):
            list(AdminClient(tmp_path).call("count", {"to": 1}))
    finally:
        for caller in waiting:
            caller.close()


def test_a_running_but_silent_node_times_out(
    node: subprocess.Popen[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(client_module, "PROCESS_CHECK_S", 0.05)
    monkeypatch.setattr(client_module, "SILENCE_S", 0.2)
    with pytest.raises(NoAnswer, match=f"{node.pid} did not answer for 0 s"):
        list(AdminClient(tmp_path).call("slow"))


def test_is_stopped_is_true_only_for_a_stopped_process(node: subprocess.Popen[bytes]):
    assert not peer.is_stopped(os.getpid())
    assert not peer.is_stopped(0)
    stop(node)
    assert peer.is_stopped(node.pid)
