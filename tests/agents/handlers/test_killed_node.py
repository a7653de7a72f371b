"""A node that is killed while it starts a process leaves nothing running."""

import asyncio
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import psutil
import pytest
from handler_turns import until

pytestmark = pytest.mark.long

NODE = """
import asyncio, os, signal
from crewlet.company import HandlerSpec
from pathlib import Path
from crewlet.agents.tools.folders import LaunchSpec
from crewlet.company.sections.tools import ServerAddress
from crewlet.handlers import build_handler
from crewlet.agents.processes.process_group import GroupGuard
from crewlet.agents.tools.stdio import StdioTransport
from handler_turns import a_turn

def die_instead(guard, group):
    print(group, flush=True)
    os.kill(os.getpid(), signal.SIGKILL)

GroupGuard.watch = die_instead
COMMAND = ("sleep", "600")
"""
COMMAND = "asyncio.run(build_handler(HandlerSpec(command=COMMAND))(a_turn()))"
STARTS = {
    "command": COMMAND,
    "command with an unusual variable": f"os.environ['a.b'] = 'c'; {COMMAND}",
    "tool server": "place = LaunchSpec(Path.cwd(), COMMAND)\n"
    "server = StdioTransport('x', ServerAddress(command=COMMAND), place).open()\n"
    "asyncio.run(server.__aenter__())",
}


def running(pid):
    with suppress(psutil.NoSuchProcess):
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    return False


@pytest.mark.parametrize("start", STARTS.values(), ids=STARTS)
def test_a_process_does_not_outlive_a_node_that_dies_before_the_guard_knows_it(start):
    argv = [sys.executable, "-c", NODE + start]
    node = subprocess.run(argv, cwd=Path(__file__).parent, capture_output=True, text=True)
    assert node.returncode == -9, node.stderr
    pid = int(node.stdout)
    try:
        asyncio.run(until(lambda: not running(pid)))
    finally:
        if running(pid):
            psutil.Process(pid).kill()
