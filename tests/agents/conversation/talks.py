"""Conversations with `dev` on a node in virtual time. The tests see only the model's requests."""

import asyncio
import json

import pytest

from crewlet.agents.conversation.compaction import SUMMARISE
from crewlet.agents.models import ModelChain
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.testing import LocalCompany
from crewlet.turns.contract.tool import ToolResult
from tests.agents.loop.rig import TOOLS
from tests.doubles import Answer, Failure, Vendor
from tests.features.outbound import scene as hooks

HOUR_S = 3600
DAY_S = 24 * HOUR_S
LOOK_S = 2
GAP = "cut or left out"
FILTERED = "forbidden-word"

URL = "http://m.test/v1"
AGENT = {"agent": {"models": ["m"]}}
OPENAI = {"openai": {"model": "m", "base_url": URL}}


def call(tool, **arguments):
    return Answer(calls=[(tool, arguments)])


def document(name, size):
    return f"{name}-start {'word ' * (size // 5)}{name}-end"


class Talk:
    """`steps` are dev's next answers, and `requests` what it was asked. A summary keeps no fact,
    and a content filter declines each request that has FILTERED."""

    def __init__(self, context):
        self.vendor = Vendor(self._answer, context_tokens=context, thoughts=0, expected="context")
        self.steps, self.requests, self.tools = [], [], []
        self.summary = "They talked."
        self.summaries = self.declined = self._moves = 0
        self.colleague = "No idea."
        self.scene = None

    def _answer(self, asked):
        text = "\n".join(one["text"] for one in asked.messages)
        if FILTERED in json.dumps(asked.body):
            self.declined += 1
            return Failure(400, "content_filter")
        if asked.system == SUMMARISE:
            self.summaries += 1
            return self.summary
        if "(handle ops)" in asked.system:
            return self.colleague
        calls = [one.get("tool_calls", "") for one in asked.body["messages"]]
        self.requests.append(f"{text}\n{calls}")
        self.tools = asked.tools
        return self.steps.pop(0) if self.steps else "Noted."

    @property
    def last(self):
        return self.requests[-1]

    async def chat(self, text, *steps):
        self.steps += steps
        await self.scene.node.send("dev", text, conversation="c")
        await asyncio.sleep(1)

    async def on_github(self, text, *steps, by="ada"):
        self.steps += steps
        await self.scene.hear(hooks.github(body=f"@octo-dev {text}", by=by), wait_s=1)

    async def file(self, body, *steps, assignee="dev"):
        await self.write("work.new", steps, title="Export", body=body, assignee=assignee)

    async def comment(self, text, *steps):
        await self.write("work.comment", steps, key="ENG-1", text=text)

    async def write(self, verb, steps=(), **args):
        self.steps += steps
        await LocalCompany(self.scene.node, None).ask("state.write", verb=verb, args=args)
        await asyncio.sleep(1)

    async def tell(self, text):
        await self.scene.ask("seat.tell", handle="dev", text=text)

    async def stop(self):
        (running,) = self.scene.node.parts.turns.all_running()
        self.scene.node.parts.turns.stop_turn(running, "ada", "enough")
        await asyncio.sleep(LOOK_S + 1)

    async def answer(self, text):
        (run,) = [one for one in await self.scene.ask("run.ls") if one["state"] == "asking"]
        await self.scene.ask("run.answer", handle="dev", run_id=run["run_id"], text=text)
        await asyncio.sleep(1)

    async def pause(self, seconds=2 * HOUR_S):
        """Afterwards another node has the seat."""
        await asyncio.sleep(5)
        await self.scene.node.stop()
        await asyncio.sleep(seconds)
        self._moves += 1
        self.scene.node = self.scene._make_node(f"m{self._moves}")
        await self.scene.start()
        await asyncio.sleep(5)

    async def later(self, say):
        """Return the request of a turn that has none of the turns so far whole."""
        await asyncio.sleep(2 * LOOK_S)
        await say("Thanks.")
        await self.pause()
        await say("And now?")
        assert "And now?" in self.last
        return self.last


def play(test, *, handler=AGENT, context=200_000, tools=TOOLS, project=False):
    async def listed(toolbox, turn):
        return tools

    async def called(toolbox, turn, name, arguments):
        await asyncio.sleep(LOOK_S)
        return ToolResult("result " + "x" * arguments.get("size", 0))

    async def main(scene):
        talk.scene = scene
        await test(talk)

    talk = Talk(context)
    model = {"openai": "m", "base_url": URL, "context_tokens": context}
    roles = [
        {"name": "Ada", "kind": "human", "contact": {"github_login": "ada"}},
        {"name": "Dev", "contact": {"github_login": "octo-dev"}, "handler": handler},
        {"name": "Ops", "handler": AGENT},
    ]
    roles[1]["memory"] = False
    company = {"name": "T", "roles": roles, "models": {"m": model}}
    company |= {"project": "ENG"} if project else {}
    build, transport = ModelChain.__init__, talk.vendor.transport
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            ModelChain, "__init__", lambda chain, specs, *_, **__: build(chain, specs, transport)
        )
        patch.setattr(Toolbox, "tools", listed)
        patch.setattr(Toolbox, "call", called)
        hooks.play(main, json.dumps(company))
