"""A host may call its node from any thread, and stop it while the interpreter exits."""

import asyncio
import subprocess
import sys

import pytest

from crewlet import Node
from crewlet.company import parse_company
from crewlet.errors import NodeRefused
from tests.node.operated import COMPANY

pytestmark = pytest.mark.real

AT_EXIT = """
import asyncio, atexit, sys, threading
from tests.node.test_other_loops import node_in

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
node = node_in(sys.argv[1])

def run(call):
    return asyncio.run_coroutine_threadsafe(call, loop).result()

run(node.start())
atexit.register(lambda: run(node.stop()))
print(run(node.request("dev", "a")))
"""


async def shout(turn):
    return turn.text.upper()


def node_in(data):
    return Node(parse_company(COMPANY), turn=shout, data=data, web=False)


@pytest.mark.quick
@pytest.mark.certifies(1433)
def test_a_call_from_another_loop_runs_on_the_nodes_loop(tmp_path):
    async def main():
        loops = set()
        async with node_in(tmp_path) as node:
            node.queue.add_listener(lambda *_: loops.add(asyncio.get_running_loop()))
            await asyncio.to_thread(asyncio.run, node.send("dev", "a"))
            assert loops == {asyncio.get_running_loop()}
            assert await asyncio.to_thread(asyncio.run, node.request("dev", "b")) == "B"
            assert await node.request("dev", "c") == "C"
            await asyncio.to_thread(asyncio.run, node.drain())
            await asyncio.to_thread(asyncio.run, node.stop())
        assert loops == {asyncio.get_running_loop()}
        return node

    node = asyncio.run(main())
    with pytest.raises(NodeRefused, match="event loop does not run"):
        asyncio.run(node.send("dev", "d"))


def test_a_stop_at_exit_is_silent(tmp_path):
    ended = subprocess.run(
        [sys.executable, "-c", AT_EXIT, tmp_path], capture_output=True, check=True
    )
    assert (ended.stdout.decode(), ended.stderr.decode()) == ("A\n", "")
