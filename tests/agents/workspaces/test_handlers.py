"""Commands and functions in a workspace, on a real node."""

import asyncio
import os
import signal
import subprocess

import pytest

from crewlet import Node
from crewlet.agents.workspaces.sandbox.confinement import confined
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.errors import SeatBlocked
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.node.operated import Operated

SCRIPT = """
echo x > fix; git add .; git commit -qm fix; git push -q
for folder in . {home} {home}/data {home}/data/workspaces/clones/* {home}/origin.git/hooks; do
  if touch $folder/probe 2>/dev/null; then echo writable; else echo protected; fi
done
if test -e {home}/data/private; then echo visible; else echo hidden; fi
echo '{{"type": "ack"}}' > $CREWLET_OUTCOME
"""


def answer_of(home, keys: str, turn=None) -> tuple[str, dict]:
    """Run one turn. Return its answer and the row of `workspace ls`."""
    text = f"""
name: A
workspace: {{repo: origin.git, {keys}}}
handler: {{command: [sh, -e, work.sh]}}
roles: [{{name: Dev}}]
"""

    async def main() -> tuple[str, dict]:
        answers, broker = asyncio.Queue(), MemoryBroker().client("n1")
        company, data = parse_company(text), home / "data"
        node = Node(company, turn=turn, broker=broker, folder=home, data=data, web=False)
        node.on_answer(lambda _, answer: answers.put_nowait(answer))
        async with node, asyncio.timeout(30):
            (data / "private").touch()
            await node.send("dev", "fix it")
            return await answers.get(), await Operated(node).one("workspace.ls")

    (home / "work.sh").write_text(SCRIPT.format(home=home))
    return asyncio.run(main())


@pytest.mark.real
@needs_bwrap
@pytest.mark.certifies(357)
def test_a_sandboxed_command_can_commit_and_push_and_write_nothing_else(tmp_path, origin) -> None:
    answer, row = answer_of(tmp_path, "read: [.]")
    assert answer.split() == ["writable", *["protected"] * 4, "hidden"]
    assert sh(origin, f"git show {row['branch']}:fix") == "x"
    assert (row["state"], row["unpushed"]) == ("unpushed", "1 changed file")


@pytest.mark.real
def test_the_sandbox_can_be_switched_off(tmp_path, origin) -> None:
    assert answer_of(tmp_path, "sandbox: off")[0].split() == [*["writable"] * 5, "visible"]


@pytest.mark.real
def test_a_function_gets_the_path(tmp_path, origin) -> None:
    answer, row = answer_of(tmp_path, "per: seat", lambda turn: str(turn.workspace))
    assert (answer, row["state"]) == (row["path"], "clean")


def test_without_bwrap_the_seat_is_held(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    paths = {"writable": [], "readable": [], "hidden": []}
    with pytest.raises(SeatBlocked, match="bwrap is not on the PATH") as caught:
        confined(["work"], **paths)
    assert "install bubblewrap" in caught.value.fix


@pytest.mark.real
@needs_bwrap
def test_a_sandboxed_command_has_time_to_clean_up_after_sigterm() -> None:
    script = "trap 'sleep 0.1; echo cleaned; exit' TERM; echo ready; while :; do sleep 0.05; done"
    argv = confined(["sh", "-c", script], writable=[], readable=[], hidden=[])
    with subprocess.Popen(argv, stdout=subprocess.PIPE, cwd="/", start_new_session=True) as child:
        assert child.stdout.readline() == b"ready\n"
        os.killpg(child.pid, signal.SIGTERM)
        assert child.stdout.read() == b"cleaned\n"
