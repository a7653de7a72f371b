"""What a turn's first message costs and, with `--model`, whether reflection improves a seat."""

from __future__ import annotations

import asyncio
import json
import tempfile
from statistics import median
from typing import Final

from benchmarks import learning_gain
from benchmarks.report import Report
from crewlet import Node, Turn
from crewlet.agents.services import agents_of
from crewlet.agents.session import agent_session
from crewlet.broker.coordination.store import MEMORY
from crewlet.company import parse_company
from crewlet.features.learning.lesson import MAX_LESSONS, MAX_TEXT, Version
from crewlet.features.learning.lessons import Lessons
from crewlet.features.learning.opening import Opening

FIRST_MESSAGE: Final = "first message"
COMPANY: Final = {
    "name": "bench",
    "learning": {"review": True},
    "roles": [{"name": "dev", "memory": True}],
}


def run(*, quick: bool, model: str = "", base_url: str = "") -> Report:
    report = Report("learning")
    asyncio.run(first_message(report, turns=3 if quick else 200))
    if model:
        asyncio.run(learning_gain.measure(report, model, base_url, issues=12 if quick else 60))
    else:
        report.missing("gain", "not yet measured; it needs `--model` and that model's key")
    return report


async def fill(node: Node) -> None:
    """Give the seat as much as a turn can start with."""
    lessons = node.parts.features.get(Lessons)
    for number in range(MAX_LESSONS):
        text = f"Rule {number}: ".ljust(MAX_TEXT, "x")
        new = Version(state="active", text=text, source="person", at=node.clock.now(), by="ada")
        await lessons.change("dev", f"rule-{number}", new.written_to, "ada")


async def first_message(report: Report, turns: int) -> None:
    """Time the message in real turns on the embedded broker, beside one read of its store."""
    times: asyncio.Queue[tuple[float, float, int]] = asyncio.Queue()
    clock = asyncio.get_running_loop().time

    async def handler(turn: Turn) -> None:
        await agent_session(turn)
        agents = agents_of(turn)
        assert agents is not None
        started = clock()
        await agents.store.get(MEMORY, "dev.tally")
        read = clock()
        text = await node.parts.features.get(Opening).text(turn)
        times.put_nowait((read - started, clock() - read, len(text.encode())))

    with tempfile.TemporaryDirectory() as data:
        company = parse_company(json.dumps(COMPANY))
        async with Node(company, turn=handler, data=data, web=False) as node:
            await fill(node)
            found = []
            for number in range(turns):
                await node.send("dev", f"How do I roll back release {number}?")
                found.append(await asyncio.wait_for(times.get(), 60))
    bare_s, built_s, size = map(median, zip(*found, strict=True))
    report.add("one read of the store", "median", "ms", bare_s * 1000, 1.0)
    report.add(FIRST_MESSAGE, "median", "ms", built_s * 1000, built_s / bare_s)
    report.add(FIRST_MESSAGE, "size", "KiB", size / 1024)
