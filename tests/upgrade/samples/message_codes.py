"""Logs of the last release with each message that it knew only by its text.

The turn of the conversation `open` was cut off while the model wrote its last answer.
"""

import subprocess
import sys

from tests.released.checkout import LAST_RELEASE, checkout, environment

COMPANY = """
name: Desk
models: {m: {openai: m, base_url: "http://scripted.invalid/v1", context_tokens: 99000}}
roles:
  - {name: lead, handler: {agent: {models: [m], rounds: 4}}}
  - {name: qa, handler: {python: "old_handler:work"}}
"""
HANDLER = """
from msgspec.structs import replace
from crewlet.agents.calls.session import agent_session
from crewlet.agents.conversation.memory.background import rows_before
from crewlet.agents.models.reply import Call
from crewlet.turns.contract.tool import Tool, ToolResult

class Server:
    async def tools(self, turn):
        return [
            Tool(name="read", description="", parameters={}),
            Tool(name="save", description="", parameters={}, writes=True),
        ]

    async def call(self, turn, name, arguments):
        if name == "save":
            return ToolResult("", unknown=True)
        return ToolResult("token: ***", masked=frozenset({"token: ***"}))

async def work(turn):
    session = await agent_session(turn)
    await session.serve_model()
    issue = replace(turn.events[0], type="external_notification", description="It is red.")
    for row in await rows_before(replace(turn, events=(issue,)), session.log.state, "", []):
        await session.log.write(row)
    for name in ("read", "save"):
        call = {"id": name, "type": "function", "function": {"name": name, "arguments": "{}"}}
        await session.log.append({"role": "assistant", "content": None, "tool_calls": [call]})
        await session.call(Call(name, name, "{}"), source=Server())
    return "Done."
"""
MARKUP = '<tool_call>{"name": "a2a_ask", "arguments": {"handle": </tool_call>'
OLD = f"""
import asyncio
from crewlet import Node
from crewlet.agents.models.scripted import ScriptedModel, Step, standing_in

async def main():
    is_last = asyncio.Event()

    calls = [
        {MARKUP!r},
        Step("a2a_ask", dict(handle="absent", brief="Is it green?")),
        Step("work_list", dict()),
    ]

    async def step(request):
        if "Ask QA" in request.text:
            question = Step("a2a_ask", dict(handle="qa", brief="Is it green?"))
            return "It is green." if request.results else question
        if "Find out" not in request.text:
            return f"{{len(model.requests)}} " * 2000
        if calls:
            return calls.pop(0)
        is_last.set()
        await asyncio.Event().wait()

    model = ScriptedModel(step)
    with standing_in(model):
        async with Node("company.yaml", data="data", web=False) as node:
            for number in range(24):
                await node.request("lead", f"Task {{number}}. " * 400, conversation="long")
            await node.request("lead", "Ask QA", conversation="asked")
            await node.request("qa", "Look", conversation="tools")
            await node.send("lead", "Find out", conversation="open", id="open")
            await asyncio.wait_for(is_last.wait(), 15)
            await node.drain(0.1)

asyncio.run(main())
"""


def write(folder, cleanup):
    (folder / "company.yaml").write_text(COMPANY)
    (folder / "old_handler.py").write_text(HANDLER)
    env = environment(checkout(folder / "code", LAST_RELEASE))
    subprocess.run([sys.executable, "-c", OLD], cwd=folder, env=env, check=True, timeout=200)
    return folder / "data"
