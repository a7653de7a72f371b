"""`crewlet up` runs on uvloop, and an embedded node on the loop of its host."""

import asyncio
import os
import signal
from asyncio.subprocess import PIPE

import pytest
import uvloop

from crewlet import Node
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.errors import ConfigError
from crewlet.node.process.event_loop import VARIABLE, new_event_loop


def run(main, loop_factory=new_event_loop):
    with asyncio.Runner(loop_factory=loop_factory) as runner:
        return runner.run(main())


@pytest.mark.real
@pytest.mark.parametrize("loop_factory", [asyncio.SelectorEventLoop, uvloop.Loop])
def test_an_embedded_node_runs_on_the_loop_of_its_host(loop_factory):
    async def main():
        loops = asyncio.Queue()

        async def turn(_):
            loops.put_nowait(asyncio.get_running_loop())

        company = parse_company("name: T\nroles: [{name: Dev, handle: dev}]\n")
        broker = MemoryBroker().client("n1")
        async with Node(company, turn=turn, broker=broker, web=False, admin=False) as node:
            await node.send("dev", "hello")
            assert await loops.get() is asyncio.get_running_loop()
        other = asyncio.new_event_loop()
        other.close()
        assert not isinstance(other, uvloop.Loop)

    run(main, loop_factory)


@pytest.mark.real
def test_child_processes_behave_as_on_asyncio():
    async def main():
        assert isinstance(asyncio.get_running_loop(), uvloop.Loop)
        script = "cat /dev/stdin > /dev/stdout; echo e > /dev/stderr; exit 3"
        child = await asyncio.create_subprocess_shell(script, stdin=PIPE, stdout=PIPE, stderr=PIPE)
        given = b"x" * 300_000
        assert (*await child.communicate(given), child.returncode) == (given, b"e\n", 3)
        child = await asyncio.create_subprocess_exec("sleep", "60", process_group=0)
        os.killpg(child.pid, signal.SIGKILL)
        assert await child.wait() == -signal.SIGKILL
        with pytest.raises(FileNotFoundError):
            await asyncio.create_subprocess_exec("/no/such/program")

    run(main)


def test_a_variable_chooses_the_standard_loop(monkeypatch):
    monkeypatch.setenv(VARIABLE, "asyncio")
    loop = new_event_loop()
    loop.close()
    assert not isinstance(loop, uvloop.Loop)
    monkeypatch.setenv(VARIABLE, "trio")
    with pytest.raises(ConfigError, match="uvloop or asyncio"):
        new_event_loop()
