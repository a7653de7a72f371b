"""A package cache is rebuilt, however it was damaged."""

import asyncio
import os

import pytest

from actors.system import SystemClock
from crewlet.agents.workspaces.sandbox.caches import Caches
from crewlet.features.landing.checks.git import cache as check_cache
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.agents.workspaces.test_model_seat import Seat
from tests.agents.workspaces.test_reported_work import PUSH, lines, run

pytestmark = [pytest.mark.real, needs_bwrap]

INSTALL = "cd $XDG_CACHE_HOME; test -e package || echo whole > package; grep whole package"
DAMAGES = {
    "the seat's package": "mkdir seat; touch seat/package",
    "the check's package": "mkdir check; touch check/package",
    "the stamp": r"printf '\377' > check.stamp",
    "the folder": "touch check",
}


@pytest.mark.parametrize("damage", DAMAGES.values(), ids=DAMAGES)
def test_work_passes_its_check_after_a_cache_was_damaged(tmp_path, origin, damage):
    sh(tmp_path, f"umask 77; mkdir -p data/workspaces/caches/dev; cd data/*/*/dev; {damage}")
    seat = Seat(tmp_path, run("echo a > a"), PUSH, setup=INSTALL, check="test -e a")
    assert lines(seat)[0].startswith("Check passed")


def test_a_setup_that_always_fails_empties_the_cache_only_once(tmp_path):
    caches = Caches(tmp_path, SystemClock(), lambda handle: False)
    with caches.open("dev", "seat") as cache:
        for _ in range(2):
            (cache / "package").touch()
            asyncio.run(caches.discard(cache))
    assert (cache / "package").exists()


def test_macos_asks_for_shared_blocks_and_copies_if_that_is_refused(tmp_path, monkeypatch):
    (tmp_path / "cp").write_text('#!/bin/sh\necho "$1" >> options; exec /bin/cp "$@"')
    sh(tmp_path, "chmod +x cp; mkdir cache; touch cache/package")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr("actors.syscalls.MACOS", True)
    asyncio.run(check_cache.copy_cache(tmp_path / "cache", tmp_path / "copy"))
    assert (tmp_path / "options").read_text().split() == ["-cRPp", "-RPp"]
    assert (tmp_path / "copy/package").exists()
