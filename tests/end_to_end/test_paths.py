"""With any data folder path, commands find the control socket and a node restarts after a kill."""

import json
import os
import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.admin import unix_socket as paths
from tests.end_to_end.commands import crewlet, servers_below
from tests.end_to_end.harness import Company, until

pytestmark = pytest.mark.real


@pytest.fixture
def short() -> Iterator[Path]:
    """A folder with a short path, because pytest's own may already have 90 bytes."""
    with tempfile.TemporaryDirectory(prefix="c05-", dir="/tmp") as folder:
        yield Path(folder)


def _folder_of(root: Path, length: int) -> Path:
    """A path below `root` that is exactly `length` bytes long."""
    path = root
    while (missing := length - len(os.fsencode(path)) - 1) > 60:
        path /= "d" * 40
    path /= "d" * missing
    assert len(os.fsencode(path)) == length
    return path


def _sockets(data: Path) -> list[Path]:
    return [path for path in paths.socket_candidates(data) if path.exists()]


def _round(root: Path, data: Path) -> None:
    """Start, query and kill a node; then start it again and check that a clean stop leaves no
    socket."""
    company = Company(root)
    company.data = data
    node = company.start()
    try:
        rows = json.loads(crewlet(data, "seats", "-o", "json").stdout)
        assert [row["handle"] for row in rows] == ["boss", "dev", "ops", "qa"]
        (socket,) = _sockets(data)
        assert stat.S_IMODE(socket.lstat().st_mode) == 0o600
        assert stat.S_IMODE(socket.parent.stat().st_mode) == 0o700
        assert socket.parent.stat().st_uid == os.getuid()
        assert len(os.fsencode(socket)) <= paths.MAX_PATH_BYTES
        assert len(servers_below(data)) == 1
    finally:
        node.kill()
    until(lambda: not servers_below(data), why="no broker is left behind")
    gone = crewlet(data, "seats")
    assert gone.returncode == 3
    assert "Traceback" not in gone.stderr
    with company.running() as again:
        again.send("dev", "after the kill")
        until(lambda: company.lines("end", "dev"), why="the second start works")
        assert again.stop() == 0
    assert not _sockets(data)
    assert "Traceback" not in company.log.read_text()


@pytest.mark.field("C05")
@pytest.mark.parametrize("length", [pytest.param(100, marks=pytest.mark.long), 150])
def test_a_data_folder_may_have_a_long_path(short: Path, length: int) -> None:
    _round(short, _folder_of(short, length))


@pytest.mark.field("C05")
def test_a_space_and_a_letter_of_two_bytes_in_a_long_path(short: Path) -> None:
    _round(short, short / "mes données" / ("é " * 30 + "fin"))


@pytest.mark.long
@pytest.mark.field("C05")
@pytest.mark.parametrize("length", [87, 88, 90, 107, 108, 240, 1000])
def test_around_the_limits_and_far_beyond(short: Path, length: int) -> None:
    _round(short, _folder_of(short, length))
