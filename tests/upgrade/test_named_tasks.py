"""An earlier release opens a data folder with named tasks, and their answers stay."""

import subprocess
import sys

import pytest

from tests.released.checkout import (
    LAST_RELEASE,
    ROOT,
    WITH_CALLS,
    WITH_CLIENTS,
    WITH_HOSTS,
    WITH_INQUIRIES,
    WITH_LANDINGS,
    WITH_REFLECTIONS,
    checkout,
    environment,
)

pytestmark = pytest.mark.real

PROGRAM = """
import asyncio, sys
from crewlet import Node
from crewlet.company import parse_company

async def turn(turn):
    return turn.text + " by " + sys.argv[1]

async def main():
    company = parse_company("{name: Acme, roles: [{name: dev}]}")
    async with Node(company, turn=turn, web=False) as node:
        %s

asyncio.run(main())
"""


@pytest.mark.parametrize(
    "commit",
    [
        WITH_LANDINGS,
        WITH_CALLS,
        WITH_CLIENTS,
        WITH_HOSTS,
        WITH_INQUIRIES,
        WITH_REFLECTIONS,
        LAST_RELEASE,
    ],
)
def test_named_tasks_pass_through_a_release(tmp_path, commit):
    code = {"old": checkout(tmp_path / "code", commit), "new": ROOT}

    def play(release, line):
        command = [sys.executable, "-c", PROGRAM % line, release]
        env = environment(code[release])
        return subprocess.check_output(command, cwd=tmp_path, env=env, text=True).strip()

    leave_b = "await node.drain(); await node.send('dev', 'b', id='b')"
    play("new", f"await node.request('dev', 'a', id='a'); {leave_b}")
    assert play("old", "print(await node.request('dev', 'c'))") == "c by old"
    repeat = "print([await node.request('dev', 'x', id=id) for id in 'ab'])"
    assert play("new", repeat) == "['a by new', 'b by old']"
