"""Real nodes are killed or stopped at each step of a writing call to a real MCP server."""

import asyncio
import json
import random
import re
import signal
import socket
import subprocess
import sys
import threading
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from tests.agents.handlers.model_server import Models, calls, text
from tests.end_to_end.commands import crewlet, nats_server, node_file
from tests.end_to_end.harness import Company, until

pytestmark = pytest.mark.long

DURING = "during the call"
STEPS = (
    "before_write_begun",
    "after_write_begun",
    DURING,
    "after_write_called",
    "after_write_recorded",
)

COMPANY = """
name: Company T
models:
  main: {openai: scripted, base_url: "MODEL_URL"}
handler: {agent: {models: [main]}}
tools:
  board: {url: "BOARD_URL", read: [comments], write: [comment]}
roles:
  - {name: Dev}
"""


class Model:
    """Comments once on each task. After an unknown outcome it reads the board first."""

    def __init__(self):
        self.told = Counter()

    def __call__(self, request):
        task = re.findall(r"task-\d+\.", json.dumps(request["messages"][1:2]))[0]
        last = request["messages"][-1]
        if "Outcome unknown" in last["content"]:
            self.told[task] += 1
            return calls(("board__comments", {}))
        if last["role"] == "tool" and ("added" in last["content"] or task in last["content"]):
            return text("done")
        return calls(("board__comment", {"text": task}))


@contextmanager
def serving(models):
    loop, done = asyncio.new_event_loop(), asyncio.Event()

    async def serve():
        async with models.serving():
            await done.wait()

    thread = threading.Thread(target=loop.run_until_complete, args=(serve(),))
    thread.start()
    try:
        yield until(lambda: models.url)
    finally:
        loop.call_soon_threadsafe(done.set)
        thread.join()
        loop.close()


@contextmanager
def board_server(file):
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    script = Path(__file__).parent / "tools" / "counting_server.py"
    with subprocess.Popen([sys.executable, script, file, str(port)], env=SLOW) as server:
        try:
            until(lambda: psutil.Process(server.pid).net_connections(), 60)
            yield f"http://127.0.0.1:{port}/mcp"
        finally:
            server.kill()


SLOW = {"AFTER_WRITE_S": "0.15"}
"""Leaves time to kill a node between the effect and its answer."""


class Stage:
    """A broker, a model and a board that outlive the nodes."""

    def __init__(self, folder, broker_url, text, model):
        self.folder, self.broker_url, self.text, self.model = folder, broker_url, text, model
        self.nodes = []

    def start(self, failpoint=""):
        name = f"n{len(self.nodes)}"
        (self.folder / name).mkdir()
        company = Company(self.folder / name, self.text)
        settings = (
            f"stream: {{type: nats, url: '{self.broker_url}'}}\nnode: {{id: {name}}}\n"
            "lease: {ttl_s: 2, renew_s: 0.4, margin_s: 0.3}\n"
        )
        env = {"CREWLET_TEST_BUILD": "1", "CREWLET_FAILPOINT": failpoint}
        self.nodes.append(company.start(*node_file(company, settings), env=env, wait=False))
        return self.nodes[-1]

    def comments(self):
        file = self.folder / "board.txt"
        return file.read_text().split() if file.exists() else []


@pytest.fixture
def stage(tmp_path):
    model = Model()
    with (
        nats_server(tmp_path / "server") as broker_url,
        serving(Models(model)) as model_url,
        board_server(tmp_path / "board.txt") as board_url,
    ):
        company = COMPANY.replace("MODEL_URL", model_url).replace("BOARD_URL", board_url)
        stage = Stage(tmp_path, broker_url, company, model)
        try:
            yield stage
        finally:
            for node in stage.nodes:
                node.kill()


@pytest.mark.certifies(312)
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("kills", [20, pytest.param(100, marks=pytest.mark.campaign)])
def test_kills_at_each_step_leave_one_comment_for_each_task(stage, kills):
    steps = list(STEPS) * (kills // len(STEPS))
    random.Random(16).shuffle(steps)
    tasks = [f"task-{number}." for number in range(kills)]
    first = stage.start()
    first.wait_until_up()
    first.call("seat.pause", handle="dev")
    for task in tasks:
        first.send("dev", task)
    first.stop()
    for number, step in enumerate(steps):
        before = len(stage.comments())
        node = stage.start("" if step == DURING else f"{step}:1=kill")
        if number == 0:
            node.wait_until_up()
            node.call("seat.resume", handle="dev")
        if step == DURING:
            until(lambda before=before: len(stage.comments()) > before, 60)
            node.kill()
        assert node.process.wait(60) == -signal.SIGKILL, node.company.log.read_text()[-2000:]
    last = stage.start()
    last.wait_until_up()
    last.idle(300)
    assert sorted(stage.comments()) == sorted(tasks)
    assert stage.model.told.total() >= 2 * kills // len(STEPS)
    assert not last.call("dlq.list")
    print(f"{kills} kills; the model was told of {stage.model.told.total()} unknown outcomes")


@pytest.mark.certifies(310, 311)
def test_a_node_that_was_frozen_past_its_lease_begins_no_call(stage):
    frozen = stage.start("before_write_begun:1=stop")
    frozen.wait_until_up()
    event_id = frozen.send("dev", "task-1.")
    process = psutil.Process(frozen.process.pid)
    until(lambda: process.status() == psutil.STATUS_STOPPED, 60)
    successor = stage.start()
    successor.wait_until_up()
    successor.idle(60)
    frozen.process.send_signal(signal.SIGCONT)
    until(lambda: frozen.process.poll() is not None or frozen.try_status(), 60)
    frozen.end()
    assert stage.comments() == ["task-1."] and not stage.model.told
    shown = crewlet(successor.company.data, "seat", "log", "dev", f"event:{event_id}")
    kinds = re.findall(r"^ +\d+  (\w+)", shown.stdout, re.MULTILINE)
    assert " ".join(kinds) == "start events system user call tool assistant end"
