"""A node in a web application's lifespan: it starts more than once, and a drain ends the server."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import httpx2
import psutil
import pytest

from actors.admin import AdminClient
from crewlet import Node
from crewlet.company import DashboardSettings, NodeSettings, parse_company
from crewlet.company.node_file import NodeIdentity
from crewlet.errors import NodeRefused
from tests.end_to_end.harness import until
from tests.end_to_end.test_web_hosts import put, serving

pytestmark = [pytest.mark.real, pytest.mark.certifies(1615)]


@pytest.mark.parametrize("one_loop", [True, False])
def test_each_start_of_a_node_works_like_the_first(tmp_path, one_loop):
    begun, answers = [], []

    async def turn(turn):
        begun.append(turn.text)
        if turn.text == "last":
            await node.stopping.wait()
        await asyncio.sleep(0.05)
        return turn.text

    def heard(seat, answer):
        answers.append(answer)

    async def run():
        node.on_answer(heard)
        async with node:
            assert not node.stopping.is_set()
            with pytest.raises(NodeRefused, match="already started"):
                await node.start()
            calls = (node.request(seat, "both") for seat in ("dev", "ops"))  # one waits for a slot
            assert await asyncio.gather(*calls) == ["both", "both"]
            await node.api.runner.local("send", {"handle": "dev", "text": "last"})
            while begun[-1] != "last":
                await asyncio.sleep(0.01)

    settings = NodeSettings(
        node=NodeIdentity(max_concurrent=1), dashboard=DashboardSettings(port=0)
    )
    company = parse_company("{name: Acme, roles: [{name: dev}, {name: ops}]}")
    node = Node(company, turn=turn, settings=settings, data=tmp_path, web=False)
    with asyncio.Runner() as runner:
        for _ in range(3):
            (runner.run if one_loop else asyncio.run)(run())
    assert begun == answers == ["both", "both", "last"] * 3


def test_a_drain_ends_the_guides_server_and_its_waiting_calls(tmp_path):
    node = AdminClient(tmp_path / "shout")
    with ThreadPoolExecutor() as pool, serving(tmp_path, "uvicorn one_worker:app --fd {fd}") as web:
        assert put(web, "1", "a") == "A"
        server = psutil.Process(int((tmp_path / "shout" / "node.lock").read_text()))
        list(node.call("seat.pause", {"handle": "dev"}))
        waiting = pool.submit(web.put, "/tasks/2", params={"text": "b"}, timeout=40)
        until(lambda: any(seat["waiting"] for seat in node.call("seats")))
        list(node.call("drain"))
        assert httpx2.codes.is_server_error(waiting.result().status_code)
        until(lambda: server.status() == psutil.STATUS_ZOMBIE, why="the server ends")
