"""What a turn's first message costs and, with `--model`, whether reflection improves a seat."""

import asyncio
import json
import tempfile
import time
from random import Random
from statistics import median
from typing import Final

from benchmarks import learning_gain
from benchmarks.report import Report
from crewlet import Node, Turn
from crewlet.agents.calls.session import agent_session
from crewlet.agents.services import agents_of
from crewlet.broker.coordination.store import MEMORY
from crewlet.company import parse_company
from crewlet.features.knowledge.learning.lesson import MAX_LESSONS, MAX_TEXT, Version
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.features.knowledge.learning.opening import Opening
from crewlet.features.knowledge.pages.arguments import CreatePage, SearchPages
from crewlet.features.knowledge.pages.hooks import PageHooks
from crewlet.features.knowledge.pages.operations import create
from crewlet.features.knowledge.pages.questions import SEARCH
from crewlet.features.knowledge.prefetch.feature import HEADING as PAGES_HEADING
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.envelope import OPERATOR, Author

FIRST_MESSAGE: Final = "first message"
SKILLS: Final = 200
PAGES: Final = 5000
VOCABULARY: Final = 20_000
WRITERS: Final = 25
ADA: Final = Author(name="ada", role=OPERATOR)
COMPANY: Final = {
    "name": "bench",
    "learning": {"review": True},
    "space": "docs",
    "skill_space": "skills",
    "roles": [{"name": "dev", "memory": True}],
}


def run(*, quick: bool, model: str = "", base_url: str = "") -> Report:
    report = Report("learning")
    asyncio.run(first_message(report, turns=3 if quick else 200, scale=0.02 if quick else 1))
    if model:
        asyncio.run(learning_gain.measure(report, model, base_url, issues=12 if quick else 60))
    else:
        report.missing("gain", "not yet measured; it needs `--model` and that model's key")
    return report


def words(rng: Random, count: int) -> str:
    """Words whose frequencies follow Zipf's law, like those of a language."""
    return " ".join(f"w{int(VOCABULARY ** rng.random())}" for _ in range(count))


async def fill(node: Node, rng: Random, scale: float) -> list[str]:
    """Give the seat as much as a turn can start with. Return the titles of the pages."""
    lessons = node.parts.features.get(Lessons)
    for number in range(MAX_LESSONS):
        text = f"Rule {number}: ".ljust(MAX_TEXT, "x")
        new = Version(state="active", text=text, source="person", at=node.clock.now(), by="ada")
        await lessons.change("dev", f"rule-{number}", new.written_to, "ada")
    service, hooks = node.parts.state_logs, [node.parts.features.get(PageHooks)]
    access = LogAccess(service=service, company=node.company, by=ADA, provided=hooks)
    for number in range(int(SKILLS * scale)):
        head = f"---\nname: s{number}\ndescription: {words(rng, 40)}\n---\n"
        await create(
            access, CreatePage(space="skills", title=f"s{number}", body=head + words(rng, 500))
        )
    titles = [f"{words(rng, 4)} p{number}" for number in range(int(PAGES * scale))]
    for start in range(0, len(titles), WRITERS):
        pages = (
            CreatePage(title=one, body=words(rng, 200)) for one in titles[start : start + WRITERS]
        )
        await asyncio.gather(*(create(access, page) for page in pages))
    while (await access.read(SEARCH, SearchPages(query="w1"))).value.indexing:  # noqa: ASYNC110
        await asyncio.sleep(0.1)
    return titles


async def first_message(report: Report, turns: int, scale: float) -> None:
    """Time the message in real turns on the embedded broker, beside one read of its store."""
    times: asyncio.Queue[tuple[float, float, float, int, bool]] = asyncio.Queue()
    clock = asyncio.get_running_loop().time

    async def handler(turn: Turn) -> None:
        await agent_session(turn)
        agents = agents_of(turn)
        assert agents is not None
        started = clock()
        await agents.store.get(MEMORY, "dev.tally")
        read, cpu = clock(), time.process_time()
        text = await node.parts.features.get(Opening).text(turn)
        took = read - started, clock() - read, time.process_time() - cpu
        times.put_nowait((*took, len(text.encode()), PAGES_HEADING in text))

    with tempfile.TemporaryDirectory() as data:
        company = parse_company(json.dumps(COMPANY))
        async with Node(company, turn=handler, data=data, web=False) as node:
            rng = Random(1)
            titles = await fill(node, rng, scale)
            found = []
            for _ in range(turns):
                subject = " ".join(rng.choice(titles).split()[:4])
                await node.send("dev", f"{subject}\n\n{words(rng, 100)}")
                found.append(await asyncio.wait_for(times.get(), 60))
    bare_s, built_s, cpu_s, size, _ = map(median, zip(*found, strict=True))
    report.add("one read of the store", "median", "ms", bare_s * 1000, 1.0)
    report.add(FIRST_MESSAGE, "median", "ms", built_s * 1000, built_s / bare_s)
    report.add(FIRST_MESSAGE, "CPU", "ms", cpu_s * 1000)
    report.add(FIRST_MESSAGE, "size", "KiB", size / 1024)
    report.add(FIRST_MESSAGE, "with pages", "%", 100 * sum(one[-1] for one in found) / turns)
