"""A sandbox that is started ahead of its call opens nothing, and keeps nothing."""

import asyncio
import os
import secrets

import psutil
import pytest

from crewlet.features.coding.tools.spare import SpareSandbox
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.agents.workspaces.test_model_seat import Seat
from tests.agents.workspaces.test_reported_work import run
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.real, needs_bwrap, pytest.mark.certifies(3206)]


def running_with(word):
    return [one for one in psutil.process_iter(["cmdline"]) if word in str(one.info["cmdline"])]


@pytest.fixture
def taken(monkeypatch):
    """Whether each call got a waiting sandbox."""
    found = []
    take = SpareSandbox.take

    async def noting(spare, recipe):
        child = await take(spare, recipe)
        found.append(child is not None)
        return child

    monkeypatch.setattr(SpareSandbox, "take", noting)
    return found


@pytest.mark.quick
def test_no_process_and_no_temporary_file_passes_to_the_next_call(tmp_path, origin, taken):
    name = f"left-{secrets.token_hex(4)}"
    leave = run(f"touch /tmp/{name} /dev/shm/{name}; (exec -a {name} sleep 99) & setsid sleep 99 &")
    look = run(f"cat /proc/*/cmdline | grep -ac 9[9].$; ls /tmp /dev/shm | grep -c {name}; cat")
    results = Seat(tmp_path, leave, leave, look).work()
    assert results[-1] == "0\n0\n[exit code 0]"
    assert taken[-3:] == [False, True, True]
    assert not running_with(name) and not running_with(str(tmp_path))


def test_a_key_that_is_saved_between_two_calls_stays_hidden(tmp_path, origin, monkeypatch):
    sh(tmp_path, "mkdir home; echo old > home/.netrc; echo shown > home/note")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    read = run(f"cat {tmp_path}/home/note {tmp_path}/home/.netrc 2>&-")
    seat = Seat(tmp_path, read, read, read=["~/"])
    start = SpareSandbox.start

    def saving_afterwards(spare, recipe):
        start(spare, recipe)
        monkeypatch.setattr(SpareSandbox, "start", start)
        saving.append(asyncio.create_task(save(spare)))

    async def save(spare):
        """The node waits until the sandbox has made its mounts, and then for the editor."""
        _, child, starting = spare._waiting
        await starting
        while not any(one.name().startswith("python") for one in below(child.pid)):
            os.sched_yield()
        sh(tmp_path / "home", "echo secret > new; mv new .netrc")

    def below(pid):
        return psutil.Process(pid).children(recursive=True)

    saving = []
    monkeypatch.setattr(SpareSandbox, "start", saving_afterwards)
    assert seat.work() == ["shown\n[exit code 1]"] * 2
    assert saving[0].result() is None


def test_a_call_that_has_waited_keeps_its_limits(tmp_path, origin, taken):
    late = ("run", {"command": "echo begun; sleep 99", "timeout_s": 1})
    _, stopped, nul = Seat(tmp_path, run("true"), late, run("echo a\0b")).work()
    assert stopped.startswith("begun\n[stopped after") and "null byte" in nul
    assert taken[-1]


def test_a_check_finds_nothing_that_the_turn_has_left():
    places = "/tmp/left ~/left $XDG_CACHE_HOME/left .git/left"
    keys = {"setup": "true", "check": f"! ls {places} 2>&- | grep .", "merge": "auto"}
    with embedded({"dev": keys | {"sandbox": "required"}}) as shop:
        shop.reaches(shop.file("dev", *work(f"touch {places} && echo a > a.txt")), "done")
        assert shop.has("dev", "a.txt")
