"""Companies with tool servers, and a toolbox or a node that runs them."""

import asyncio
import json
import sys
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
import psutil

from crewlet.agents.tools.toolbox import Toolbox
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.node import Node
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.turn import Conversation, SeatView, Suspend, Turn
from tests.node.operated import Operated

TINY = Path(__file__).with_name("tiny_server.py")
COUNTING = Path(__file__).with_name("counting_server.py")


def tiny(folder, **keys):
    """The keys of a tiny server that writes to `folder / "comments"`."""
    command = [sys.executable, "-S", str(TINY), str(folder / "comments")]
    return {"command": command, "read": ["*"], "write": ["comment"], **keys}


def company_text(tools, seats=("dev", "ops"), **keys):
    roles = [{"name": seat} for seat in seats]
    return json.dumps({"name": "Acme", "tools": tools, "roles": roles, **keys})


def starts(folder):
    """The process ids of the tiny servers that were started."""
    path = folder / "comments.starts"
    return [int(line) for line in path.read_text().split()] if path.exists() else []


def alive(pid):
    try:
        return psutil.Process(pid).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


async def until(condition, within_s=30):
    async with asyncio.timeout(within_s):
        while not condition():
            await asyncio.sleep(0.01)


class Seats:
    """A toolbox without a node. Tests may replace `company` and add seats to `gone`."""

    def __init__(self, tools, *, seats=("dev", "ops"), env=None, **options):
        self.company = parse_company(company_text(tools, seats), env=env or {})
        self.gone = set()
        self.turn_id, self.conversation = "turn-1", "issue-1"
        self.toolbox = Toolbox(
            lambda: self.company, owns=lambda seat: seat not in self.gone, **options
        )

    async def __aenter__(self):
        return self

    async def __aexit__(self, *error):
        await self.toolbox.stop()

    def _turn(self, seat):
        return Turn(
            turn_id=self.turn_id,
            seat=SeatView(handle=seat, name=seat),
            company="Acme",
            conversation=Conversation(conversation_identity=self.conversation),
            events=(),
        )

    async def tools(self, seat="dev"):
        return {tool.name: tool for tool in await self.toolbox.tools(self._turn(seat))}

    async def names(self, seat="dev"):
        return list(await self.tools(seat))

    async def call(self, name, seat="dev", **arguments):
        return await self.toolbox.call(self._turn(seat), name, arguments)

    async def about(self, seat="dev"):
        return json.loads((await self.call("t__about", seat)).text)

    async def pid(self, seat="dev"):
        return (await self.about(seat))["pid"]


@asynccontextmanager
async def running(text, turn=None, *, broker=None, id="n1", env=None, data=None):
    """A node on an in-memory broker in real time, because its tool servers are real processes."""
    node = Node(
        parse_company(text, env=env or {}),
        turn=turn,
        settings=NodeSettings(node=NodeIdentity(id=id)),
        broker=(broker or MemoryBroker()).client(id),
        web=False,
        admin=data is not None,
        **({} if data is None else {"data": data}),
    )
    async with node:
        operated = Operated(node)
        await operated.dispatcher.start()
        try:
            await until(lambda: node.fleet.owner_of("dev"))
            yield operated
        finally:
            await operated.dispatcher.stop()


def answers_of(operated):
    """A list that receives the answers of the node's turns."""
    answers = []
    operated.node.on_answer(lambda seat, answer: answers.append(answer))
    return answers


async def open_question(operated):
    """Wait until dev's turn is suspended on a question, and return the run's row."""
    async with asyncio.timeout(60):
        while True:
            rows = await operated.ask("run.ls")
            runs = [row for row in rows if row["waits_for"]]
            if runs and not any(row["in_flight"] for row in await operated.ask("seats")):
                return runs[0]
            await asyncio.sleep(0.02)


async def answer(operated, text):
    """Answer the open question, and return its text."""
    run = await open_question(operated)
    await operated.ask("run.answer", handle="dev", run_id=run["run_id"], text=text)
    return run["text"]


def calling(*calls):
    """A handler that makes these calls and answers with the last result, as JSON."""

    async def handler(turn):
        for name, arguments in calls:
            result = await turn.call_tool(name, arguments)
            if isinstance(result, Parked):
                return Suspend(result.run_id)
        return msgspec.json.encode(result).decode()

    return handler
