"""What a model round, a tool call and a turn's log cost, beside bare clients and two libraries.

All subjects run in this process against one scripted endpoint and one MCP server. A pass gives each
subject each job once, in a rotating order. Figures are medians of the passes.
"""

import asyncio
import gc
import os
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from statistics import mean
from typing import Final

from benchmarks.agent_loops import SETTLE_S, Loop, NodeLoop, open_bare, open_node
from benchmarks.agent_servers import DONE, LOCAL, READ, RESULT, WRITE, open_servers, prompt_for
from benchmarks.meter import Meter
from benchmarks.peers import agent_libraries
from benchmarks.report import Report, load
from benchmarks.rounds import compare
from crewlet import Turn
from crewlet.agents.calls.session import agent_session
from crewlet.agents.conversation.log_store import encoded
from crewlet.agents.conversation.rows import End, Events, Message, Said, Start
from crewlet.broker.settings import Sync

BARE: Final = "bare"
NODES: Final[Mapping[str, Sync]] = {"crewlet": "interval", "crewlet, synced": "always"}
ONE_ROUND: Final = "turn of one round"
PYDANTIC: Final = "pydantic-ai"
LOAD: Final = "load average during the run"


@dataclass(frozen=True)
class Size:
    """No pass starts later than `within_s` after the start, except the first."""

    passes: int
    steps: int
    within_s: float


FULL: Final = Size(passes=24, steps=10, within_s=50.0)
QUICK: Final = Size(passes=1, steps=2, within_s=0.0)


@dataclass(frozen=True)
class Job:
    """The same work by several subjects, of which the first is the limit. Times are divided by
    `units`."""

    name: str
    units: int
    subjects: Mapping[str, Callable[[], Awaitable[Meter]]]


def run(*, quick: bool) -> Report:
    report = Report("agents")
    asyncio.run(measure(report, QUICK if quick else FULL))
    return report


async def measure(report: Report, size: Size) -> None:
    deadline = time.monotonic() + size.within_s
    absent = {name: agent_libraries.missing(name) for name in agent_libraries.PEERS}
    async with AsyncExitStack() as stack:
        urls = await stack.enter_async_context(open_servers())
        loops = {BARE: await stack.enter_async_context(open_bare(urls))}
        # The peers start before the nodes, whose leases must not wait for slow imports.
        peers = {
            name: await stack.enter_async_context(peer.open(urls))
            for name, peer in agent_libraries.PEERS.items()
            if not absent[name]
        }
        nodes = {
            name: await stack.enter_async_context(open_node(urls, sync))
            for name, sync in NODES.items()
        }
        loops |= nodes | peers
        for loop in loops.values():
            await _turn(loop, WRITE, 1)  # connects, and loads what is imported on first use
        # A full collection would charge one subject for the modules of all.
        gc.freeze()
        stack.callback(gc.unfreeze)
        await _run_passes(report, _jobs(loops, nodes, size.steps), size.passes, deadline)
    for name, why in absent.items():
        if why:
            report.missing(name, why)


def _jobs(loops: Mapping[str, Loop], nodes: Mapping[str, NodeLoop], steps: int) -> list[Job]:
    def each(work: Callable[..., Awaitable[Meter]], tool: str, count: int) -> dict:
        return {name: partial(work, loop, tool, count) for name, loop in loops.items()}

    messages = _messages(steps)
    ours, ours_synced = (partial(_node_log, node, messages) for node in nodes.values())
    plain, plain_synced = (partial(_file_log, messages, sync=sync) for sync in (False, True))
    return [
        Job(ONE_ROUND, 1, each(_turn, LOCAL, 0)),
        Job("round", steps + 1, each(_turn, LOCAL, steps)),
        Job("round with a read", steps + 1, each(_turn, READ, steps)),
        Job("round with a write", steps + 1, each(_turn, WRITE, steps)),
        Job("reading call", steps, each(_calls, READ, steps)),
        Job("writing call", steps, each(_calls, WRITE, steps)),
        Job("log of a turn", 1, {BARE: plain, "crewlet": ours}),
        Job("synced log of a turn", 1, {BARE: plain_synced, "crewlet, synced": ours_synced}),
    ]


async def _run_passes(report: Report, jobs: list[Job], passes: int, deadline: float) -> None:
    meters: dict[str, dict[str, list[Meter]]] = {job.name: defaultdict(list) for job in jobs}
    loads: list[float] = []
    while not loads or (len(loads) < passes and time.monotonic() < deadline):
        print(f"agents: pass {len(loads) + 1} of at most {passes}", file=sys.stderr)
        for job in jobs:
            names = list(job.subjects)
            shift = len(loads) % len(names)
            for name in names[shift:] + names[:shift]:
                meters[job.name][name].append(await job.subjects[name]())
        loads.append(load())
    for job in jobs:
        for clock in ("cpu", "wall"):
            measured = {
                name: [1000 * getattr(one, f"{clock}_s") / job.units for one in values]
                for name, values in meters[job.name].items()
            }
            compare(report, measured, BARE, f"{job.name}, {clock}", "ms")
            if (job.name, clock) == (ONE_ROUND, "cpu") and PYDANTIC in measured:
                compare(report, measured, PYDANTIC, f"{job.name}, cpu, to {PYDANTIC}", "ms")
    report.add("run", LOAD, "", mean(loads))
    report.add("run", "passes during the run", "", len(loads))


async def _turn(loop: Loop, tool: str, calls: int) -> Meter:
    meter = Meter(loop.server_pid)
    if (answer := await loop.run_turn(meter, prompt_for(tool, calls))) != DONE:
        raise RuntimeError(f"the turn of {type(loop).__name__} ended with: {answer}")
    return meter


async def _calls(loop: Loop, tool: str, count: int) -> Meter:
    meter = Meter(loop.server_pid)
    if (results := await loop.run_calls(meter, tool, count)) != [RESULT] * count:
        raise RuntimeError(f"the calls of {type(loop).__name__} returned: {results}")
    return meter


def _messages(steps: int) -> list[Message]:
    """The calls and results of a turn that reads `steps` times."""
    function = {"name": READ, "arguments": '{"text": "step"}'}
    messages: list[Message] = []
    for n in range(steps):
        call = {"id": f"call_{n}", "type": "function", "function": function}
        messages.append({"role": "assistant", "content": None, "tool_calls": [call]})
        messages.append({"role": "tool", "tool_call_id": call["id"], "content": RESULT})
    return messages


async def _node_log(loop: NodeLoop, messages: list[Message]) -> Meter:
    meter = Meter(loop.server_pid)

    async def work(turn: Turn) -> int:
        with meter.timed():
            log = (await agent_session(turn)).log
            for message in messages:
                await log.append(message)
            await log.end(DONE)
        return log.last

    if (rows := await loop.in_turn(work)) != len(messages) + 3:
        raise RuntimeError(f"the log has {rows} rows for {len(messages)} messages")
    await asyncio.sleep(SETTLE_S)
    return meter


async def _file_log(messages: list[Message], *, sync: bool) -> Meter:
    """Write the same rows to a new file, a line at a time."""
    meter = Meter()
    rows = [
        Start(at=datetime.now(UTC)),
        Events(turn_id="turn", ids=("event",), text="work", insiders=True),
        *(Said(message=message) for message in messages),
        End(answer=DONE),
    ]
    with meter.timed(), tempfile.NamedTemporaryFile(buffering=0) as file:
        for row in rows:
            file.write(encoded(row) + b"\n")
            if sync:
                os.fsync(file.fileno())
    return meter
