"""The demo's handler: the `agent` handler, with its model requests answered by a script."""

from __future__ import annotations

import asyncio
import json
import uuid
from typing import Final

import httpx

from crewlet.agents.handler import Agent
from crewlet.company.sections.agent import AgentSpec
from crewlet.company.sections.endpoint import ModelEndpoint
from crewlet.company.sections.models import ModelSpec, Price
from crewlet.demo.script import next_step
from crewlet.demo.step import Step
from crewlet.turn import Outcome, Turn

ROUND_S: Final = 0.15
"""Seconds that an answer takes, so that a reader can follow the steps."""

BYTES_PER_TOKEN: Final = 4

MODEL: Final = ModelSpec(
    name="scripted",
    endpoint=ModelEndpoint(model="scripted", base_url="http://scripted.invalid/v1"),
    price=Price(input=3, output=15),
    context_tokens=200_000,
)
"""Its price is made up, and no request leaves the process."""


async def _complete(request: httpx.Request) -> httpx.Response:
    await asyncio.sleep(ROUND_S)
    asked = json.loads(request.content)
    offered = [tool["function"]["name"] for tool in asked.get("tools", ())]
    return answer_with(next_step(asked["messages"], offered), request)


def answer_with(step: Step, request: httpx.Request) -> httpx.Response:
    function = {"name": step.tool, "arguments": json.dumps(step.arguments)}
    call = {"id": f"call_{uuid.uuid4().hex[:12]}", "type": "function", "function": function}
    message = {"role": "assistant", "content": None, "tool_calls": [call]}
    usage = {
        "prompt_tokens": len(request.content) // BYTES_PER_TOKEN,
        "completion_tokens": len(json.dumps(call)) // BYTES_PER_TOKEN,
    }
    choice = {"message": message, "finish_reason": "tool_calls"}
    return httpx.Response(200, json={"model": MODEL.name, "choices": [choice], "usage": usage})


def agent_with(transport: httpx.MockTransport) -> Agent:
    return Agent(AgentSpec(models=(MODEL.name,)), {MODEL.name: MODEL}, transport)


TRANSPORT: Final = httpx.MockTransport(_complete)
_AGENT: Final = agent_with(TRANSPORT)


async def work(turn: Turn) -> Outcome:
    return await _AGENT(turn)
