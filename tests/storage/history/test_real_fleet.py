"""Real processes: with a killed, a stopped and an older node, every answer comes within 2 s."""

import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from crewlet.node.verbs.history import READS
from tests.clocks import within
from tests.end_to_end.commands import crewlet, nats_server, node_file
from tests.end_to_end.harness import Company, until

OLDER = "from crewlet.storage.history import wire\nwire.VERSION = 0\n"
"""The sitecustomize.py of the node that speaks another version."""


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.certifies(189, 190, 191)
def test_each_answer_names_the_killed_the_stopped_and_the_older_node(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(OLDER)
    with nats_server(tmp_path / "server") as url, ExitStack() as stack:
        nodes, first = {}, None
        for id in ("asker", "killed", "stopped", "older"):
            (tmp_path / id).mkdir()
            company = Company(tmp_path / id)
            first = first or company
            company.file = first.file
            settings = f"stream: {{type: nats, url: '{url}'}}\nnode: {{id: {id}}}\n"
            settings += "lease: {ttl_s: 120}\n"  # the stopped node must stay a member meanwhile
            env = {"PYTHONPATH": str(tmp_path)} if id == "older" else {}
            nodes[id] = company.start(*node_file(company, settings), env=env)
            stack.callback(nodes[id].kill)
            if id == "asker":
                nodes[id].send("dev", "hello")
                until(lambda: nodes["asker"].events("agent_turn_completed"), why="a turn ends")
        asker = nodes["asker"]

        def missing(answer: dict) -> dict[str, str]:
            return {n["id"]: n["code"] for n in answer["coverage"]["nodes"] if not n["answered"]}

        until(lambda: missing(asker.call("history.events")[0]) == {"older": "version"})
        (turn,) = asker.call("history.turns")[0]["rows"]
        nodes["killed"].kill()
        nodes["stopped"].process.send_signal(signal.SIGSTOP)
        ids = {"turn": turn["id"], "find": turn["id"], "trace": turn["trace_id"], "event": "e"}
        for name in (*READS, "search"):
            began = time.monotonic()
            answer = asker.call(f"history.{name}", **({"id": ids[name]} if name in ids else {}))[0]
            assert within(time.monotonic() - began, 2), name
            assert missing(answer).keys() == {"killed", "stopped", "older"}, name
            assert not answer["coverage"]["complete"]
        done = crewlet(first.data, "turn", "ls")
        assert done.returncode == 4 and turn["id"] in done.stdout
        assert all(f"{id}: " in done.stderr for id in ("killed", "stopped", "older"))
