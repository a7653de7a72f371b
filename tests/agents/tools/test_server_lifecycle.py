"""When tool servers start and stop, and what they inherit."""

import asyncio
import os
import subprocess
import sys

import pytest

from crewlet.agents.processes.environment import child_environment
from crewlet.company import parse_company
from tests.agents.tools.servers import COUNTING, Seats, alive, company_text, starts, tiny, until

pytestmark = [pytest.mark.real, pytest.mark.certifies(317)]


def test_a_server_gets_its_own_environment_and_a_lower_priority(tmp_path, monkeypatch):
    monkeypatch.setenv("OF_THE_NODE", "private")
    monkeypatch.setenv("NODE_EXTRA_CA_CERTS", "/etc/ca.pem")

    async def main():
        async with Seats({"t": tiny(tmp_path, env={"A": "${B}"})}, env={"B": "b"}) as seats:
            about = await seats.about()
        assert set(about["env"]) - {"LC_CTYPE", *child_environment("basic")} == {"A"}
        assert "OF_THE_NODE" not in about["env"] and "NODE_EXTRA_CA_CERTS" in about["env"]
        assert about["env"]["A"] == "b" and about["nice"] == min(19, os.nice(0) + 5)
        assert not alive(about["pid"])

    asyncio.run(main())


@pytest.mark.parametrize(("shared", "processes"), [(False, 2), (True, 1)])
def test_seats_share_the_list_and_only_a_shared_server(tmp_path, shared, processes):
    async def main():
        async with Seats({"t": tiny(tmp_path, shared=shared)}) as seats:
            assert await seats.names("dev") == await seats.names("ops")
            assert len(starts(tmp_path)) == 1
            assert len({await seats.pid("dev"), await seats.pid("ops")}) == processes

    asyncio.run(main())


@pytest.mark.parametrize("cause", ["idle", "seat left", "revision"])
def test_a_server_that_is_not_needed_is_stopped(tmp_path, cause):
    async def main():
        async with Seats({"t": tiny(tmp_path, idle_s=0.05 if cause == "idle" else 300)}) as seats:
            pid = await seats.pid()
            if cause == "seat left":
                seats.gone.add("dev")
            if cause == "revision":
                seats.company = parse_company(company_text({"t": tiny(tmp_path, env={"A": "b"})}))
            await until(lambda: not alive(pid))
            assert await seats.pid() != pid

    asyncio.run(main())


def test_the_longest_idle_server_makes_room(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path)}, seats="abc", max_servers=2) as seats:
            a, b, _, c = [await seats.pid(seat) for seat in "abac"]
            assert [alive(pid) for pid in (a, b, c)] == [True, False, True]

    asyncio.run(main())


def test_calls_wait_for_room_and_none_is_cut_off(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path)}, seats="abcd", max_servers=1) as seats:
            calls = (seats.call("t__comment", seat, text=seat) for seat in "abcd")
            assert not any(result.failed for result in await asyncio.gather(*calls))
            assert sum(map(alive, starts(tmp_path))) == 1

    asyncio.run(main())
    assert sorted((tmp_path / "comments").read_text().split()) == list("abcd")


def test_servers_start_two_at_a_time(tmp_path, monkeypatch):
    from crewlet.agents.tools.stdio import StdioTransport

    spawn, spawned = StdioTransport._spawn, []
    monkeypatch.setattr(StdioTransport, "_spawn", lambda self: spawned.append(1) or spawn(self))

    async def main():
        async with Seats({"t": tiny(tmp_path, env={"START": "gate"})}, seats="abcd") as seats:
            listed = asyncio.gather(*(seats.names(seat) for seat in "abcd"))
            await until(lambda: len(starts(tmp_path)) >= 2)
            assert len(spawned) == 2
            (tmp_path / "comments.open").touch()
            await listed

    asyncio.run(main())


@pytest.mark.parametrize("start", ["", "hang"])
def test_a_cancelled_call_leaves_no_busy_server(tmp_path, start):
    async def main():
        server = tiny(tmp_path, env={"AFTER_WRITE_S": "600", "START": start})
        async with Seats({"t": server}) as seats:
            call = asyncio.create_task(seats.call("t__comment", text="a"))
            await until(lambda: starts(tmp_path) if start else (tmp_path / "comments").exists())
            call.cancel()
            await until(lambda: not alive(starts(tmp_path)[0]))

    asyncio.run(main())


HOLDER = """
import asyncio, sys
from pathlib import Path
from tests.agents.tools.servers import Seats, tiny
seats = Seats({"t": tiny(Path(sys.argv[1]), env={"AFTER_WRITE_S": "600"})})
asyncio.run(seats.call("t__comment", text="a"))
"""


@pytest.mark.long
def test_a_busy_server_dies_with_its_node(tmp_path):
    with subprocess.Popen([sys.executable, "-c", HOLDER, tmp_path]) as node:
        try:
            asyncio.run(until((tmp_path / "comments").exists, within_s=200))
        finally:
            node.kill()
    asyncio.run(until(lambda: not alive(starts(tmp_path)[0])))


@pytest.mark.long
def test_a_server_built_on_the_mcp_package_works(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "crewlet.agents.tools.stdio.NICENESS", 0
    )  # or a busy machine starves its imports

    async def main():
        command = [sys.executable, str(COUNTING), str(tmp_path / "comments")]
        async with Seats({"t": tiny(tmp_path, command=command)}) as seats:
            assert (await seats.call("t__comment", text="hello")).text == "comment 1 added"
            assert (await seats.call("t__comments")).text == "hello\n"

    asyncio.run(main())
