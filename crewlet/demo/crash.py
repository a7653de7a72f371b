"""The company of `crewlet demo --crash`: the `agent` handler, and a model that makes two calls.

The model has no memory. It comments whenever its conversation shows no comment, so only the node's
log can keep it from commenting twice.
"""

import asyncio
import json
import os
from typing import Final

from crewlet.agents.models.scripted import ModelRequest, ScriptedModel
from crewlet.demo.agent import agent_with
from crewlet.demo.step import Step, reply
from crewlet.turn import Outcome, Turn

COMPANY: Final = """\
name: Crash Test
project: OPS
roles:
  - {name: Support, handler: {python: "crewlet.demo.crash:work"}}
"""
KEY: Final = "OPS-1"

SAYS: Final = "model: "
"""Starts each line that the model prints. `crewlet demo --crash` reads those lines."""

THINKS: Final = "is asked for its second step"
"""What the model prints just before it hangs."""
HANGS: Final = "CREWLET_DEMO_HANGS"
"""With this variable, the model's second answer never comes."""

_STEPS: Final = (
    Step("work_comment", {"key": KEY, "text": "I have refunded 480 USD to Kim."}),
    Step("work_update", {"key": KEY, "state": "done"}),
    reply("Kim has the refund."),
)


async def _choose(asked: ModelRequest) -> Step:
    results = len(asked.results)
    if results == 1 and os.environ.get(HANGS):
        print(f"{SAYS}{THINKS}", flush=True)
        await asyncio.Event().wait()
    step = _STEPS[min(results, len(_STEPS) - 1)]
    print(f"{SAYS}{step.tool} {json.dumps(step.arguments)}", flush=True)
    return step


_AGENT: Final = agent_with(ScriptedModel(_choose))


async def work(turn: Turn) -> Outcome:
    return await _AGENT(turn)
