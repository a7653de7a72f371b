"""The embedded server's reserve, its restarts, and the programs that start it."""

import asyncio
import functools
import os
import shutil
import signal
import sys
from pathlib import Path

import httpx2
import pytest

from crewlet.broker.server import embedded, space
from crewlet.broker.server import files as server_files
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.server.space import MIB, Space
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from crewlet.company.node_file import ApiSettings
from crewlet.errors import BrokerRefused, StorageFull
from crewlet.node import Node
from tests.broker.real import eventually, serving, until
from tests.node.operated import Operated

COMPANY = "name: T\nroles: [{name: Dev, handle: dev}]"


def node_on(folder: Path, worked: list[str], **stream) -> Node:
    async def turn(turn):
        worked.extend(event.body for event in turn.events)
        return "done"

    settings = NodeSettings(stream=StreamSettings(**stream), api=ApiSettings(port=0))
    return Node(parse_company(COMPANY), turn=turn, settings=settings, data=folder, admin=False)


async def ready(node: Node) -> tuple[int, str]:
    async with httpx2.AsyncClient(trust_env=False, verify=False) as client:
        response = await client.get(f"{node.url}/ready")
    return response.status_code, response.json().get("error", "")


def test_the_reserve_is_256_mib_or_half_of_a_small_disk() -> None:
    assert [Space(10**12, free * MIB).low for free in (255, 256)] == [True, False]
    assert [Space(40 * MIB, free * MIB).low for free in (19, 20)] == [True, False]
    unknown = Space(0, 0)
    assert not (unknown.low or unknown.scarce or unknown.full)


@pytest.mark.real
@pytest.mark.field("D1")
def test_queued_mail_is_handled_while_new_mail_is_refused(tmp_path, monkeypatch) -> None:
    free = [10**9]
    monkeypatch.setattr(space, "disk_usage", lambda _: (10**10, 0, free[0]))

    async def play() -> None:
        worked, answers = [], []
        async with node_on(tmp_path, worked) as node:
            node.on_answer(lambda seat, answer: answers.append(answer))
            operated = Operated(node)
            await operated.ask("seat.pause", handle="dev")
            await node.send("dev", "queued")
            free[0] = 100 * MIB
            with pytest.raises(StorageFull, match=str(tmp_path)):
                await operated.ask("send", handle="dev", text="new")
            assert await ready(node) == (503, "storage_full")
            assert "100 MiB free" in (await operated.one("status"))["note"]
            assert (await operated.ask("why", handle="dev"))[0]["code"] == "storage_full"
            await operated.ask("seat.resume", handle="dev")
            await until(lambda: answers)
            assert not await operated.recorded("agent_turn_completed")
            free[0] = 10**9
            assert await ready(node) == (200, "")
            await node.send("dev", "later")
            await eventually(lambda: operated.recorded("agent_turn_completed"))
        assert worked == ["queued", "later"]

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("D3")
def test_a_server_that_cannot_restart_ends_the_node_with_its_words(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(embedded, "MAX_FAILURES", 3)
    monkeypatch.setattr("crewlet.node.node.FLUSH_S", 0.01)

    async def play() -> None:
        async with node_on(tmp_path, []) as node:
            store = tmp_path / "stream" / "jetstream"
            os.kill(node.broker.server_pid, signal.SIGKILL)
            shutil.rmtree(store, ignore_errors=True)
            store.write_text("not a folder")
            await until(node.trouble)
            assert await ready(node) == (503, "broker_down")
            await until(node.stopping.is_set)
            assert node.failed and str(tmp_path / "stream") in node.failure
            assert "not a directory" in node.failure

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("D3")
def test_a_server_that_logs_a_write_error_is_restarted(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(embedded, "CHECK_EVERY_S", 0.02)

    async def play() -> None:
        async with serving(tmp_path) as real:
            first = real.server.pid
            await asyncio.sleep(0)
            with real.server.log.open("a") as log:
                log.write("[ERR] Filestore [X] Critical write error: input/output error\n")
            await until(lambda: real.server.ready and real.server.pid != first)
            assert real.server.trouble() is None

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("D1")
def test_a_server_is_restarted_when_a_full_disk_has_a_little_space(tmp_path, monkeypatch) -> None:
    free = [10**9]

    def usage(_):
        return 10**10, 0, free[0]

    monkeypatch.setattr(space, "disk_usage", usage)
    monkeypatch.setattr(embedded, "DiskWatch", functools.partial(embedded.DiskWatch, usage=usage))
    monkeypatch.setattr(embedded, "CHECK_EVERY_S", 0.02)
    monkeypatch.setattr(embedded, "HEALTHY_S", 0.1)

    async def play() -> None:
        async with serving(tmp_path) as real:
            first, free[0] = real.server.pid, 0
            await until(lambda: real.server._full)
            free[0] = 10 * MIB
            await until(lambda: real.server.ready and real.server.pid != first)
            assert "almost full" in real.server.trouble().summary

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("D3")
def test_a_folder_that_cannot_be_created_is_named(tmp_path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(BrokerRefused, match=r"file/store.*Not a directory"):
        asyncio.run(EmbeddedServer(tmp_path / "file" / "store").start())


@pytest.mark.real
def test_a_node_works_again_after_its_server_lost_its_memory(tmp_path) -> None:
    async def play() -> None:
        worked = []
        async with node_on(tmp_path, worked, store_dir="") as node:
            await node.send("dev", "before")
            await eventually(lambda: Operated(node).recorded("agent_turn_completed"))
            first = node.broker.server_pid
            os.kill(first, signal.SIGKILL)
            await until(lambda: node.broker.server_pid != first and not node.trouble())
            await node.send("dev", "after", within_s=10)
            await until(lambda: "after" in worked, 40)
            assert len(await node.broker.list("crewlet.notifications.>")) == 1

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("LB3")
@pytest.mark.parametrize("executable", ["/bin/false", ""])
def test_the_server_starts_in_a_program_that_is_not_python(
    tmp_path, monkeypatch, executable
) -> None:
    monkeypatch.setattr(sys, "executable", executable)

    async def play() -> None:
        async with serving(tmp_path) as real:
            assert real.server.ready

    asyncio.run(play())


@pytest.mark.field("LB5")
def test_a_variable_names_another_server_program(tmp_path, monkeypatch) -> None:
    own = tmp_path / "own-server"
    monkeypatch.setenv("CREWLET_NATS_SERVER", str(own))
    with pytest.raises(BrokerRefused, match="not an executable"):
        server_files.find_program()
    own.touch(0o755)
    assert server_files.find_program() == own


@pytest.mark.real
def test_the_server_program_may_have_another_name(tmp_path, monkeypatch) -> None:
    own = shutil.copy(server_files.find_program(), tmp_path / "broker_2.15")
    monkeypatch.setenv("CREWLET_NATS_SERVER", str(own))

    async def play() -> None:
        async with asyncio.timeout(60), serving(tmp_path / "data") as real:
            assert real.server.ready

    asyncio.run(play())
