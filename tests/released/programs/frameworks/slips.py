"""Agents of three frameworks under release 0.7.0: a model slips once, or says little or nothing.

Its argument is the folder with the frameworks. tests/real/test_adapter_slips.py runs it.
"""

import asyncio
import json
import subprocess
import sys
import threading
import traceback
from contextlib import asynccontextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from crewlet import Node, adapters, testing
from crewlet.company import parse_company

sys.path.append(sys.argv[1])

import agents
import pydantic_ai
from langchain.agents import create_agent
from langchain.agents.structured_output import ProviderStrategy
from langchain_openai import ChatOpenAI
from openai import AsyncOpenAI
from pydantic import BaseModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

COMPANY = """
name: Shop
project: SUP
retry: {first_s: 0.01}
roles:
  - name: Support
    handler: {python: "__main__:handler"}
    tools: {shop: {command: [none], write: [mail]}}
  - {name: Ada, kind: human}
"""
TOOLS = "tools: {shop: {command: [none], write: [mail]}}"
WATCH = "schedules: [{name: watch, cron: 0 0 29 2 *, text: Say nothing if all is well.}]"
SCRIPT = []
MAILS = []
handler = None


class Model(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        message, reason = SCRIPT.pop(0) if SCRIPT else says("The script has ended.")
        choice = {"index": 0, "message": {"role": "assistant", **message}, "finish_reason": reason}
        usage = {"prompt_tokens": 100, "completion_tokens": 16, "total_tokens": 116}
        about = {"id": f"c{len(SCRIPT)}", "object": "chat.completion", "created": 1, "model": "m"}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({**about, "choices": [choice], "usage": usage}).encode())

    def log_message(self, *_):
        pass


SERVER = ThreadingHTTPServer(("127.0.0.1", 0), Model)
URL = f"http://127.0.0.1:{SERVER.server_port}/v1"
IDS = iter(range(10_000))


def says(text, reason="stop"):
    return {"content": text}, reason


def calls(name, **arguments):
    function = {"name": name, "arguments": json.dumps(arguments)}
    made = {"id": f"call_{next(IDS)}", "type": "function", "function": function}
    return {"content": None, "tool_calls": [made]}, "tool_calls"


def client():
    return AsyncOpenAI(base_url=URL, api_key="key", max_retries=0)


def sdk_agent(name="Triage", **options):
    return agents.Agent(name, model=agents.OpenAIChatCompletionsModel("m", client()), **options)


def with_openai_agents(limit=None, **options):
    settings = agents.ModelSettings(max_tokens=limit)
    return adapters.openai_agents(sdk_agent(model_settings=settings, **options))


def with_langgraph(limit=None, **options):
    model = ChatOpenAI(model="m", base_url=URL, api_key="key", max_retries=0, max_tokens=limit)
    return adapters.langgraph(lambda tools: create_agent(model, tools, **options))


def with_pydantic_ai(limit=None, **options):
    model = OpenAIChatModel("m", provider=OpenAIProvider(openai_client=client()))
    settings = {"max_tokens": limit} if limit else None
    return adapters.pydantic_ai(pydantic_ai.Agent(model, model_settings=settings, **options))


@asynccontextmanager
async def shop(made, *script):
    global handler
    handler, SCRIPT[:], MAILS[:] = made, script, []
    tools = {"shop__mail": lambda to: MAILS.append(to) or "sent"}
    async with testing.company(parse_company(COMPANY), tools=tools) as co:
        yield co
        assert not SCRIPT, SCRIPT
        assert not await co.ask("dlq.list")


async def ask(co, text):
    return await co.request("support", text, conversation="kim", timeout_s=20)


async def a_call_is_copied_from_before_a_handoff():
    @agents.function_tool
    def refund(usd: int) -> str:
        return "paid back"

    made = with_openai_agents(handoffs=[sdk_agent("Billing", tools=[refund])])
    first = calls("transfer_to_billing"), calls("refund", usd=5), says("Refunded.")
    second = calls("refund", usd=7), calls("transfer_to_billing"), calls("refund", usd=7)
    async with shop(made, *first, *second, says("Refunded again.")) as co:
        assert await ask(co, "refund 5") == "Refunded."
        assert await ask(co, "and 7") == "Refunded again."
        assert len(co.turns) == 3


async def an_unknown_tool_follows_a_write(make):
    async with shop(make(), calls("shop__mail", to="kim"), calls("telephone"), says("Sent.")) as co:
        assert await ask(co, "tell Kim") == "Sent."
        assert MAILS == ["kim"]


class Verdict(BaseModel):
    refund: bool


async def json_comes_in_a_fence(made):
    async with shop(made, says('```json\n{"refund": true}\n```'), says('{"refund": true}')) as co:
        assert json.loads(await ask(co, "well?")) == {"refund": True}


async def a_tool_asks_twice_for_a_retry():
    def stock(item: str) -> str:
        if item != "plum":
            raise pydantic_ai.ModelRetry("there is no such item")
        return "17"

    tries = (calls("stock", item=item) for item in ("plums", "Plum", "plum"))
    async with shop(with_pydantic_ai(tools=[stock]), *tries, says("17.")) as co:
        assert await ask(co, "count") == "17."


def crewlet(line):
    command = [sys.executable, "-m", "crewlet", *line.split(), "--data", "data", "-o", "json"]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)


async def a_watcher_finds_nothing(make):
    global handler
    handler, SCRIPT[:] = make(), [calls("work_list"), says(""), says("Here.")]
    company = parse_company(COMPANY.replace(TOOLS, WATCH))
    async with Node(company, data="data", web=False) as node:
        await asyncio.to_thread(crewlet, "schedule run watch")
        assert await node.request("support", "Are you there?", timeout_s=30) == "Here."
        assert await asyncio.to_thread(crewlet, "dlq ls") == []


async def a_follower_is_silent(make):
    async with shop(make(), says(""), says("")) as co:
        await co.work.create(title="Plums", assignee="ada", followers=["support"])
        await co.idle()
        await co.work.comment("SUP-1", "@ada please look at this")
        await co.idle()
        assert [one.outcome for one in co.turns] == ["ack", "ack"], co.turns


async def prose_is_cut(make):
    async with shop(make(16), says("The first ha", "length")) as co:
        assert await ask(co, "explain") == "The first ha"


def cases():
    yield a_call_is_copied_from_before_a_handoff()
    yield json_comes_in_a_fence(with_openai_agents(output_type=Verdict))
    yield json_comes_in_a_fence(with_langgraph(response_format=ProviderStrategy(Verdict)))
    yield a_tool_asks_twice_for_a_retry()
    for make in (with_openai_agents, with_langgraph, with_pydantic_ai):
        yield an_unknown_tool_follows_a_write(make)
        yield prose_is_cut(make)
    for make in (with_openai_agents, with_langgraph):  # pydantic-ai itself asks again
        yield a_watcher_finds_nothing(make)
        yield a_follower_is_silent(make)


async def main():
    agents.set_tracing_disabled(True)
    threading.Thread(target=SERVER.serve_forever, daemon=True).start()
    failed = []
    for case in cases():
        try:
            await case
        except Exception:
            failed.append(f"{case.__name__}: {traceback.format_exc(-1)}")
    assert not failed, f"{len(failed)} cases failed:\n" + "\n".join(failed)


asyncio.run(main())
