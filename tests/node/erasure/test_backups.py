"""A backup has an erasure whole or not at all."""

import asyncio
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path

import pytest
from msgspec import structs

from crewlet import Node
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.backups import snapshots
from crewlet.company import parse_company
from crewlet.errors import StoreUnavailable
from crewlet.node.erasure import overlap
from crewlet.node.erasure.row import Progress
from crewlet.storage.statelog.retention.backup import read_manifest
from tests.node.erasure import traces
from tests.node.erasure.desk import play
from tests.node.erasure.traces import MARK
from tests.node.operated import Operated

RUNNING = Progress(id="1", handle="dev", conversation="ada", at=datetime(2026, 3, 1, tzinfo=UTC))
ERASING = structs.replace(RUNNING, erasing=True)
WAITING = ERASING.waiting_for(("n1", "n2"))
DONE = WAITING.applied_by("n1").applied_by("n2")
LATER = datetime(2026, 3, 2, tzinfo=UTC)


@pytest.mark.certifies(4640)
@pytest.mark.parametrize(
    ("before", "after", "has_erased"),
    [
        ([], [], False),
        ([DONE], [], False),
        ([structs.replace(DONE, pages=("a",))], [DONE], False),
        ([RUNNING], [structs.replace(RUNNING, quiet=("n1",))], False),
        ([WAITING], [WAITING], False),
        ([], [DONE], True),
        ([ERASING], [ERASING], True),
        ([RUNNING], [WAITING], True),
        ([WAITING], [WAITING.applied_by("n1")], True),
        ([WAITING], [structs.replace(WAITING, at=LATER)], True),
        ([DONE], [structs.replace(DONE, id="2")], True),
    ],
)
def test_which_changes_of_the_rows_spoil_a_copy(before, after, has_erased):
    assert overlap.has_erased(before, after) == has_erased


@pytest.mark.certifies(4640)
def test_a_copy_waits_for_an_erasure_but_not_for_good(monkeypatch):
    async def unavailable(*args):
        raise StoreUnavailable("no leader")

    async def test(desk):
        host = desk.node.parts.erasures.host
        await desk.node.send("code", "linger", conversation="ada")
        await desk.has_started("linger")
        assert (await desk.node.erase("code", "ada", within_s=1)).state == "running"
        while_stuck = await overlap.watch(host)
        assert not await while_stuck()
        desk.go.set()
        afterwards = await overlap.watch(host)
        await asyncio.sleep(60)
        assert (await while_stuck(), await afterwards()) == (True, False)
        with monkeypatch.context() as patch:
            patch.setattr(overlap.ROWS, "readable", unavailable)
            assert await afterwards()
            unread = await overlap.watch(host)
        assert await unread()

    play(test)


async def echo(turn):
    await turn.step("echo", lambda key: turn.text)
    return turn.text


def node_in(data):
    return Node(parse_company("name: Shop\nroles: [{name: dev}]"), turn=echo, data=data, web=False)


async def back_up(data, monkeypatch, erased):
    """Erase the next of these conversations in the middle of each copy. Return the folder."""
    copy = snapshots._copy

    async def copy_and_erase(api, stream, *more):
        copied = await copy(api, stream, *more)
        if stream == names.AGENT and erased:
            assert (await node.erase("dev", erased.pop(0))).state == "done"
        return copied

    async with node_in(data) as node:
        await node.request("dev", "Stays", id="other", conversation="bob")
        await node.request("dev", MARK, id="own", conversation="ada")
        monkeypatch.setattr(snapshots, "_copy", copy_and_erase)
        steps = await Operated(node).ask("backup.collect")
    return Path(steps[-1]["dir"])


@pytest.mark.real
@pytest.mark.certifies(4640)
def test_a_restore_undoes_no_part_of_an_erasure_during_the_backup(tmp_path, monkeypatch):
    async def restored():
        async with node_in(tmp_path / "new") as node:
            assert await node.answer("dev", "other") == "Stays"
            assert (await node.status("dev", "own")).reason == "erased"
            return await traces.in_broker(node.broker)

    folder = asyncio.run(back_up(tmp_path / "old", monkeypatch, ["ada"]))
    assert not read_manifest(folder).missing
    command = ["-m", "crewlet", "restore", folder, "--data", tmp_path / "new"]
    subprocess.run([sys.executable, *command], check=True)
    assert (asyncio.run(restored()), traces.in_files(tmp_path / "new")) == ([], [])


@pytest.mark.real
@pytest.mark.certifies(4640)
def test_a_backup_with_an_erasure_in_each_copy_says_so(tmp_path, monkeypatch):
    folder = asyncio.run(back_up(tmp_path, monkeypatch, ["ada", "carl", "dora"]))
    manifest = read_manifest(folder)
    assert manifest.streams and list(manifest.missing) == ["the latest erasures"]
