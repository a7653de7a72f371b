"""A node in its own process with a socket, an API and a token, and blocking forms of a client."""

import asyncio
import json
from contextlib import contextmanager

from crewlet import AsyncClient
from tests.broker.ports import free_ports
from tests.end_to_end.harness import Company

COMPANY = """
name: Acme
handler: {python: "shouting:turn"}
roles: [{name: dev}, {name: ada, kind: human}]
"""
HANDLER = """
import asyncio
from pathlib import Path
from crewlet import Abandon

HERE = Path(__file__).parent

async def turn(turn):
    with (HERE / "calls").open("a") as calls:
        print(turn.text[:80], file=calls)
    while turn.text.startswith("wait") and not (HERE / turn.text).exists():
        await asyncio.sleep(0.02)
    if turn.text == "trace":
        return turn.traceparent
    return Abandon("no such order") if turn.text == "give up" else turn.text[:80].upper()
"""


class Served:
    def __init__(self, folder, env):
        folder.mkdir(exist_ok=True)
        (folder / "shouting.py").write_text(HANDLER)
        (folder / "calls").touch()
        (port,) = free_ports(1)
        (folder / "own.yaml").write_text(json.dumps({"dashboard": {"port": port}}))
        self.company = Company(folder, COMPANY)
        self.folder = folder
        self.env = env
        self.socket = self.company.data
        self.http = f"http://127.0.0.1:{port}"

    def start(self):
        self.node = self.company.start("--node", str(self.folder / "own.yaml"), env=self.env)

    def new_token(self, name, role="operator"):
        return self.node.call("token.create", name=name, role=role)[0]["token"]

    def calls(self, text):
        return (self.folder / "calls").read_text().splitlines().count(text)

    def end_wait(self, text):
        (self.folder / text).touch()


@contextmanager
def serving(folder, env=None):
    served = Served(folder, env)
    served.start()
    try:
        served.token = served.new_token("web")
        yield served
    finally:
        served.node.end()


class OnNewLoops:
    """An `AsyncClient` that makes each call on a new event loop."""

    def __init__(self, *nodes, token=None):
        self.client = AsyncClient(*nodes, token=token)

    def __getattr__(self, name):
        return lambda *args, **more: asyncio.run(getattr(self.client, name)(*args, **more))
