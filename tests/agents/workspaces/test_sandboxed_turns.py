"""What a sandboxed command sees of nodes, and whose turn a caller may act for."""

import asyncio
import json
import sys

import pytest

from crewlet import Node
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from tests.agents.workspaces.conftest import needs_bwrap, sh

pytestmark = pytest.mark.real

CREWLET = f"{sys.executable} -m crewlet"


def node_of(folder, data, roles, answers, **options) -> Node:
    company = parse_company(json.dumps({"name": "A", "roles": roles}))
    broker = MemoryBroker().client("n1")
    node = Node(company, broker=broker, folder=folder, data=data, web=False, **options)
    node.on_answer(lambda _, answer: answers.put_nowait(answer))
    return node


def role(name: str, script: str, **keys) -> dict:
    return {"name": name, "handler": {"command": ["sh", "-c", script]}, **keys}


@needs_bwrap
@pytest.mark.certifies(362)
def test_the_sandbox_hides_the_data_of_all_nodes(tmp_path, monkeypatch) -> None:
    private = ["a/b/c/store/x", "a/b/c/password", "a/b/c/other/x", "stopped/x", "old/day/x", ".env"]
    for name in (*private, "public/x"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name + "\n")
    sh(
        tmp_path,
        """touch stopped/node.lock; echo '"format" "node" "logs"' > old/day/manifest.json""",
    )
    deep = tmp_path / "a/b/c"
    monkeypatch.setenv("BROKER", "nats://crew:password-1@127.0.0.1")
    stream = StreamSettings(
        store_dir=str(deep / "store"),
        password_file=str(deep / "password"),
        url="nats://crew:password-1@127.0.0.1",
    )
    script = f'cd {tmp_path}; cat {" ".join(private)} public/x 2>&-; echo "$BROKER"'
    dev = role("Dev", script, workspace={"read": ["."]})

    async def main() -> str:
        answers, settings = asyncio.Queue(), NodeSettings(stream=stream)
        node = node_of(tmp_path, tmp_path / "data", [dev], answers, settings=settings)
        async with node_of(deep, deep / "other", [dev], answers), node, asyncio.timeout(30):
            await node.send("dev", "look")
            return await answers.get()

    assert asyncio.run(main()) == "public/x"


@needs_bwrap
@pytest.mark.certifies(362)
def test_no_node_serves_a_sandboxed_turn(tmp_path) -> None:
    """The other node's data folder contains the company's, so the sandbox cannot hide it."""
    pause = f"env -i {CREWLET} seat pause dev --data {tmp_path} 2>&1; true"
    dev = role("Dev", pause, workspace={"read": ["."]})

    async def main() -> tuple[str, object]:
        answers = asyncio.Queue()
        other, node = (node_of(tmp_path, d, [dev], answers) for d in (tmp_path, tmp_path / "data"))
        async with other, node, asyncio.timeout(50):
            await node.send("dev", "pause")
            return await answers.get(), list(await other.holds_of("dev"))

    answer, holds = asyncio.run(main())
    assert "in the sandbox" in answer and not holds


@pytest.mark.long
def test_a_command_cannot_ask_in_the_name_of_another_turn(tmp_path) -> None:
    sh(tmp_path, "mkfifo turn end")
    ask = f"{CREWLET} ask qa why 2>&1"
    roles = [
        role("Dev", f"CREWLET_TURN_ID=$(cat turn) {ask}; {ask}; true"),
        role("Ops", "echo $CREWLET_TURN_ID > turn; cat end"),
        role("QA", "cat end"),
    ]

    async def main() -> str:
        answers = asyncio.Queue()
        node = node_of(tmp_path, tmp_path / "data", roles, answers)
        async with node, asyncio.timeout(50):
            await node.send("ops", "wait")
            await node.send("dev", "ask")
            answer = await answers.get()
            await node.drain(0)
            return answer

    forged, *own = asyncio.run(main()).splitlines()
    assert "does not belong to the turn" in forged and "qa" in " ".join(own)
