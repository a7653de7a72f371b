"""The `agent` handler on a node in virtual time, with a scripted model and scripted tools."""

import asyncio
import json
import re

from msgspec import structs

from crewlet.agents.handler import Agent
from crewlet.agents.handlers.callable import CallableHandler
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.company import parse_company
from crewlet.company.model_names import CURRENT
from crewlet.events import types
from crewlet.turn import Conversation
from crewlet.turns.contract.tool import Image, Tool, ToolResult
from tests.agents.handlers.model_server import Models, raw
from tests.doubles import Vendor
from tests.node.operated import on_nodes
from tests.node.test_stop_running import flat

COMPANY = """
name: T
roles:
  - {name: Ann, kind: human}
  - {name: Dev}
  - {name: Ops}
"""

MODELS = {
    "main": {"openai": "m", "base_url": "http://models.test/v1"},
    "responses": {"openai": CURRENT["openai"], "api": "responses", "base_url": "http://r.test/v1"},
    "anthropic": {"anthropic": CURRENT["anthropic"], "base_url": "http://a.test"},
    "gemini": {"gemini": CURRENT["gemini"], "base_url": "http://g.test"},
}

TOOLS = [
    Tool(name=name, description=name, parameters={"type": "object"}, **more)
    for name, more in (
        ("comment", {"writes": True}),
        ("look", {}),
        ("merge", {"writes": True, "approve": True}),
    )
]


def unfenced(text: str) -> str:
    """What is left of a prompt without its data."""
    return re.sub(r"(?s)Data follows, up to (</data-\w+>).*?\n\1", "", text)


def costing(answer, tokens: int):
    """The answer with a usage of `tokens` input tokens."""
    return raw(json.loads(answer.body) | {"usage": {"prompt_tokens": tokens}})


class Rig:
    """`made` lists the tool calls of `dev`. A call takes a second, and fails if told to `fail`.

    `answers` are responses of chat completions, or one Vendor. `more` is added to the company file.
    `die_at` is the number of a log write after which the attempt ends like a crash.
    """

    def __init__(
        self, monkeypatch, *answers, context=100_000, tools=TOOLS, more="", **settings
    ) -> None:
        self.models = answers[0] if isinstance(answers[0], Vendor) else Models(*answers)
        settings = {"models": ["main"], **settings}
        monkeypatch.setenv("MODEL_KEY", "key-of-the-double")
        common = {
            "key": "${MODEL_KEY}",
            "context_tokens": context,
            "price": {"input": 1000, "output": 1000},
        }
        models = json.dumps({name: MODELS[name] | common for name in settings["models"]})
        self.text = f"{COMPANY}models: {models}\nhandler: {json.dumps({'agent': settings})}\n{more}"
        company = parse_company(self.text)
        agent = Agent(company.handler.agent, company.models, self.models.transport)
        self._handler = CallableHandler(agent, 0)
        self.tools, self.made, self.outcomes = tools, [], []
        self.running = self.most_running = self.die_at = self.writes = 0
        self.source = self.conversation = self.event_id = ""
        monkeypatch.setattr(Toolbox, "tools", self._list)
        monkeypatch.setattr(Toolbox, "call", self._call)

    async def _list(self, turn):
        if isinstance(self.tools, Exception):
            raise self.tools
        return self.tools

    async def _call(self, turn, name, arguments):
        self.made.append((name, dict(arguments), self.running))
        self.running += 1
        self.most_running = max(self.most_running, self.running)
        await asyncio.sleep(1)
        self.running -= 1
        text = f"{name} done" + "x" * arguments.get("size", 0)
        images = (Image("image/png", "QUJD" * arguments.get("pixels", 100)),)
        return ToolResult(
            text, failed=bool(arguments.get("fail")), images=images * arguments.get("images", 0)
        )

    async def _turn(self, turn):
        if turn.seat.handle != "dev":
            await asyncio.sleep(1000)
            return "ok"
        if self.source:
            outside = {"type": types.EXTERNAL_NOTIFICATION, "source": self.source}
            events = tuple(structs.replace(event, **outside) for event in turn.events)
            turn = structs.replace(turn, events=events).at(turn.desk)
        if self.event_id:
            events = (structs.replace(turn.events[0], id=self.event_id),)
            turn = structs.replace(turn, events=events).at(turn.desk)
        if self.conversation:
            inside = Conversation(conversation_identity=self.conversation)
            turn = structs.replace(turn, conversation=inside).at(turn.desk)
        if self.die_at:
            await self._arm(turn)
        outcome = await self._handler(turn)
        self.outcomes.append(outcome)
        return outcome

    async def _arm(self, turn) -> None:
        log = (await turn.desk.agents.open_session(turn)).log
        write = log.write

        async def dying(row):
            position = await write(row)
            if getattr(row, "key", "") in ("system", "tools"):  # stored with the next row
                return position
            self.writes += 1
            if self.writes == self.die_at:
                raise RuntimeError("died")
            return position

        log.write = log.stage = dying  # so that the crash can come after any row

    def run(self, then=None, *, before=None, text="work", wait_s=100.0):
        """Send `dev` a message and run `then(node)`. Returns the outcome of the last attempt."""

        async def test(node) -> None:
            if before is not None:
                await before(node)
            await node.node.send("dev", text)
            if then is not None:
                await then(node)
            await asyncio.sleep(wait_s)

        on_nodes(test, turn=self._turn, company=self.text)
        return self.outcomes[-1] if self.outcomes else None

    @property
    def names(self) -> list[str]:
        return [name for name, _, _ in self.made]

    def read(self, request: int = -1) -> str:
        """All that the model read in a request, after the system message."""
        return "\n".join(one["content"] for one in self.models.seen[request]["messages"][1:])

    def offered(self, request: int = -1) -> list[str]:
        return [tool["function"]["name"] for tool in self.models.seen[request].get("tools", ())]


async def answer(node, words: str) -> None:
    await asyncio.sleep(30)
    (run,) = await node.ask("run.ls")
    await node.one("run.answer", handle="dev", run_id=run["run_id"], text=words)


async def events(node, type: str) -> list[dict]:
    return [flat(event) for event in await node.recorded(type)]
