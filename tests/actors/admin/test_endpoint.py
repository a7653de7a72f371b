"""The endpoint's start and stop: access control, stale sockets and closing connections."""

import asyncio
import os
import socket
import stat
import subprocess
import sys
import threading
from collections.abc import AsyncGenerator
from pathlib import Path

import pytest
import uvloop

from actors.admin import AdminClient, AlreadyServed, Caller, CallFailed, Endpoint, NotRunning, Verb
from actors.admin import endpoint as endpoint_module
from tests.actors.admin.served import Nothing, Verbs, served


def test_the_socket_is_for_this_user_only(tmp_path: Path):
    with served(tmp_path / "data", Verbs().table()) as node:
        assert node.endpoint.path == tmp_path / "data" / "crewlet.sock"
        found = node.endpoint.path.lstat()
        assert stat.S_ISSOCK(found.st_mode)
        assert stat.S_IMODE(found.st_mode) == 0o600


@pytest.mark.real
def test_another_user_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    with served(tmp_path / "data", Verbs().table()) as node:
        monkeypatch.setattr(endpoint_module, "_peer_uid", lambda connection: os.getuid() + 4711)
        with pytest.raises(CallFailed, match="the node's own user") as raised:
            list(AdminClient(node.data_dir).call("count", {"to": 1}))
        assert raised.value.failure.exit == 3


@pytest.mark.real
def test_a_socket_of_another_user_gets_no_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    from actors.admin import unix_socket as peer

    with served(tmp_path / "data", Verbs().table()) as node:
        monkeypatch.setattr(peer, "uid_of", lambda connection: os.getuid() + 4711)
        with pytest.raises(CallFailed, match="another user"):
            list(AdminClient(node.data_dir).call("count", {"to": 1}))


@pytest.mark.real
def test_connections_beyond_the_limit_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(endpoint_module, "MAX_CONNECTIONS", 1)
    with served(tmp_path / "data", Verbs().table()) as node:
        client = AdminClient(node.data_dir)
        following = client.call("follow")
        next(following)
        with pytest.raises(CallFailed, match="connected already"):
            list(client.call("count", {"to": 1}))
        following.close()  # type: ignore[attr-defined]


@pytest.mark.real
def test_a_stop_ends_followers_cleanly_and_removes_the_socket(tmp_path: Path):
    verbs = Verbs()
    with served(tmp_path / "data", verbs.table()) as node:
        client = AdminClient(node.data_dir)
        rows: list[object] = []
        follower = threading.Thread(target=lambda: rows.extend(client.call("follow")))
        follower.start()
        assert verbs.started.wait(10)
        path = node.endpoint.path
        assert path is not None
        node.stop()
        follower.join(10)
        assert not follower.is_alive()
        assert rows == [{"type": "first"}]
        assert verbs.closed.is_set()
        assert not path.exists()
        with pytest.raises(NotRunning):
            list(client.call("count", {"to": 1}))
        node.stop()


@pytest.mark.real
def test_a_stop_fails_other_verbs_after_a_grace_period(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(endpoint_module, "STOP_WAIT_S", 0.2)
    verbs = Verbs()
    failures: list[CallFailed] = []

    def call() -> None:
        try:
            list(client.call("slow"))
        except CallFailed as error:
            failures.append(error)

    with served(tmp_path / "data", verbs.table()) as node:
        client = AdminClient(node.data_dir)
        caller = threading.Thread(target=call)
        caller.start()
        assert verbs.started.wait(10)
        node.stop()
        caller.join(10)
    assert [error.failure.code for error in failures] == ["stopping"]
    assert failures[0].failure.exit == 1


@pytest.mark.real
def test_a_stop_waits_for_a_verb_that_ends_by_itself(tmp_path: Path):
    started, release = threading.Event(), asyncio.Event()
    rows: list[object] = []

    async def last(args: Nothing, caller: Caller) -> AsyncGenerator[object]:
        started.set()
        await release.wait()
        yield "done"

    with served(tmp_path / "data", {"last": Verb(Nothing, last)}) as node:
        client = AdminClient(node.data_dir)
        caller = threading.Thread(target=lambda: rows.extend(client.call("last")))
        caller.start()
        assert started.wait(10)
        node.loop.call_soon_threadsafe(node.loop.call_later, 0.1, release.set)
        node.stop()
        caller.join(10)
    assert rows == ["done"]


@pytest.mark.real
def test_clients_that_do_not_write_or_read_do_not_block_a_stop(tmp_path: Path):
    with served(tmp_path / "data", Verbs().table()) as node:
        silent, not_reading = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
        with silent, not_reading:
            silent.connect(str(node.endpoint.path))
            not_reading.connect(str(node.endpoint.path))
            not_reading.sendall(b'{"protocol":5,"verb":"count","args":{"to":1000,"size":100000}}\n')
            not_reading.recv(1)
            node.stop()


@pytest.mark.real
def test_a_stale_socket_is_removed(tmp_path: Path):
    path = tmp_path / "crewlet.sock"
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(path))
    assert path.exists()
    with served(tmp_path, Verbs().table()) as node:
        assert len(list(AdminClient(node.data_dir).call("count", {"to": 2}))) == 2


@pytest.mark.real
def test_a_killed_node_leaves_a_socket_that_the_next_one_takes(tmp_path: Path):
    script = (
        "import asyncio, os, pathlib, sys\n"
        "from actors.admin import Endpoint\n"
        "async def run():\n"
        "    await Endpoint(pathlib.Path(sys.argv[1]), {}).start()\n"
        "    os.kill(os.getpid(), 9)\n"
        "asyncio.run(run())\n"
    )
    killed = subprocess.run([sys.executable, "-c", script, str(tmp_path)], check=False)
    assert killed.returncode == -9
    assert (tmp_path / "crewlet.sock").is_socket()
    with pytest.raises(NotRunning):
        list(AdminClient(tmp_path).call("count"))
    with served(tmp_path, Verbs().table()) as node:
        assert len(list(AdminClient(node.data_dir).call("count", {"to": 2}))) == 2


@pytest.mark.real
def test_a_running_node_keeps_its_socket(tmp_path: Path):
    with served(tmp_path, Verbs().table()) as node:
        with pytest.raises(AlreadyServed, match="another process answers"):
            node.run(Endpoint(tmp_path, {}).start())
        assert len(list(AdminClient(node.data_dir).call("count", {"to": 2}))) == 2


def test_another_file_at_the_socket_path_is_left_alone(tmp_path: Path):
    path = tmp_path / "crewlet.sock"
    path.write_text("precious")
    with pytest.raises(AlreadyServed, match="is not a socket"):
        asyncio.run(Endpoint(tmp_path, {}).start())
    assert path.read_text() == "precious"


@pytest.mark.real
def test_a_stop_leaves_the_socket_of_a_successor(tmp_path: Path):
    with served(tmp_path, Verbs().table()) as node:
        path = node.endpoint.path
        assert path is not None
        path.unlink()
        with served(tmp_path, Verbs().table()) as successor:
            node.stop()
            assert len(list(AdminClient(successor.data_dir).call("count", {"to": 2}))) == 2


def test_a_client_that_has_left_causes_no_error_on_uvloop(tmp_path: Path):
    """Its transports raise on a write after they have closed, which asyncio's ignore."""
    errors = []

    async def main():
        asyncio.get_running_loop().set_exception_handler(lambda _, about: errors.append(about))
        endpoint = Endpoint(tmp_path / "data", Verbs().table())
        await endpoint.start()
        with socket.socket(socket.AF_UNIX) as gone:
            gone.connect(str(endpoint.path))
            gone.sendall(b'{"protocol": 4, "verb": "count", "args": {"to": 3}}\n')
        await asyncio.to_thread(
            lambda: list(AdminClient(tmp_path / "data").call("count", {"to": 1}))
        )
        await endpoint.stop()

    uvloop.run(main())
    assert errors == []
