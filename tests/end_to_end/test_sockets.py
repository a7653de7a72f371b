"""Checks what a node exposes on its machine: sockets, files and command lines."""

import json
import os
import re
import stat
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import psutil
import pytest

from tests.end_to_end.commands import broker_of, crewlet
from tests.end_to_end.harness import Company, until

TOKEN = re.compile(rb"(?<!sha256:)[0-9a-f]{64}")
"""Matches the credentials of one start, but not the digest of its configuration that nats-server
logs."""


def _mode(path: Path) -> int:
    return stat.S_IMODE(path.lstat().st_mode)


def _listens(process: psutil.Process) -> list[tuple[str, int]]:
    found = process.net_connections("inet")
    return [(c.laddr.ip, c.laddr.port) for c in found if c.status == psutil.CONN_LISTEN]


def _unix_listeners(process: psutil.Process) -> set[str]:
    """The process's named Unix sockets. Unnamed ones are internal socket pairs."""
    return {str(c.laddr) for c in process.net_connections("unix") if c.laddr}


@pytest.mark.real
@pytest.mark.certifies(5)
def test_a_node_listens_at_its_edge_its_dashboard_and_its_socket_only(tmp_path: Path) -> None:
    company = Company(tmp_path)
    with company.running() as node:
        mine = psutil.Process(node.process.pid)
        child = broker_of(mine.pid)
        port = int(node.url.rpartition(":")[2])
        link = json.loads(crewlet(company.data, "dashboard", "-o", "json").stdout)["url"]
        listeners = sorted([("127.0.0.1", port), ("127.0.0.1", urlsplit(link).port)])
        assert sorted(_listens(mine)) == listeners
        assert _unix_listeners(mine) == {str(company.data / "crewlet.sock")}
        ((address, broker_port),) = _listens(child)
        assert address == "127.0.0.1" and broker_port not in (4222, 8222, port)
        assert not _unix_listeners(child)
        udp = [c for p in (mine, child) for c in p.net_connections("udp")]
        assert not udp
        assert mine.children(recursive=True) == [child]
        node.send("dev", "sleep 0.2")
        until(lambda: company.lines("start"), why="a turn runs")
        assert sorted(_listens(mine)) == listeners, "a turn opens nothing"


@pytest.mark.real
def test_the_brokers_credentials_are_not_exposed(tmp_path: Path) -> None:
    company = Company(tmp_path)
    with company.running() as node:
        child = broker_of(node.process.pid)
        environment = Path(f"/proc/{child.pid}/environ").read_bytes()
        words = [*child.cmdline(), *environment.decode().split("\0")]
        assert not [word for word in words if TOKEN.search(word.encode())]
        names = {word.partition("=")[0] for word in words if "=" in word}
        # The launching Python sets LC_CTYPE itself.
        assert names <= {"TMPDIR", "LC_CTYPE", "GOGC"}, "nothing of the node's environment"
        assert not [word for word in words if "password" in word.lower()]
        folder = Path(child.cwd())
        assert folder.is_relative_to(company.data)
        assert not (folder / "run" / "nats.conf").exists(), "it has been read, and is gone"
        for path in company.data.rglob("*"):
            with suppress(FileNotFoundError):  # a temporary file of the running node
                assert not path.is_file() or not TOKEN.search(path.read_bytes()), path
    assert not TOKEN.search(company.log.read_bytes())


@pytest.mark.real
def test_files_are_for_the_user_alone(tmp_path: Path) -> None:
    company = Company(tmp_path)
    before = os.umask(0)
    try:
        with company.running() as node:
            node.send("dev", "leave something on the disk")
            node.idle()
            assert _mode(company.data) == 0o700
            assert _mode(company.data / "node.lock") == 0o600
            assert _mode(company.data / "crewlet.sock") == 0o600
            folder = Path(broker_of(node.process.pid).cwd())
            assert _mode(folder / "run") == 0o700
            assert _mode(folder) & 0o077 == 0
    finally:
        os.umask(before)


def test_the_configuration_is_private_while_it_is_there(tmp_path: Path) -> None:
    """The real file exists for milliseconds, so the test writes one with the same code."""
    from crewlet.broker.server import files as server_files
    from crewlet.broker.server.config import ServerSpec, configuration

    before = os.umask(0)
    try:
        folder = tmp_path / "broker"
        server_files.prepare_folder(folder)
        server_files.write_config(folder, configuration(ServerSpec("u", "p"), -1))
    finally:
        os.umask(before)
    assert _mode(folder) == 0o700 and _mode(folder / "run") == 0o700
    assert _mode(folder / server_files.CONFIG) == 0o600
