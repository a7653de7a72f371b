"""What an erasure costs among 1,000 and among 100,000 turns, and what 50 do to another customer.

The Python seat `code` runs all those turns, ten to a conversation, each with an id. The agent
`lead` has as many, but they are copies of one logged turn: running them would take half an hour.
With CREWLET_BENCH_DATA=FOLDER, the filled data folders are kept there for the next run.
"""

import asyncio
import os
import shutil
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from datetime import timedelta
from itertools import batched, count
from pathlib import Path
from statistics import median, quantiles
from typing import Final

import psutil
from msgspec.structs import replace

from benchmarks.meter import Meter
from benchmarks.report import Report
from crewlet import Node, Turn, topics
from crewlet.agents.conversation.transcripts.segments import Segments
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.conversation.transcripts.transcript import key_of
from crewlet.agents.models.scripted import ScriptedModel, Step, standing_in
from crewlet.company import parse_company
from crewlet.events import Event, Trace, encode
from crewlet.events.bodies import PrefetchSummary
from crewlet.events.ids import new_id

COMPANY: Final = """
name: Bench
learning: {review: false}
models: {m: {openai: m, base_url: "http://scripted.invalid/v1", context_tokens: 99000}}
roles:
  - {name: code, max_concurrent: 16, handler: {python: "benchmarks.erasure:answer"}}
  - {name: lead, max_concurrent: 8, handler: {agent: {models: [m]}}}
"""
TURNS: Final = 10
ROUNDS: Final = 3
SETTLE_S: Final = 4.0
"""Long enough for a node to pack the logs of its last turns, and to index them."""

IDLE_SHARE: Final = 0.03

_numbers: Final = count()
_lessons: Final[list[str]] = []
"""The key of the lesson that the model is to keep at its next request."""


async def answer(turn: Turn) -> str:
    return "a" * 300


def run(*, quick: bool) -> Report:
    report = Report("erasure")
    sizes, at_once = ((600, 1800), 4) if quick else ((1000, 100_000), 50)
    asyncio.run(measure(report, sizes, at_once))
    return report


async def measure(report: Report, sizes: tuple[int, int], at_once: int) -> None:
    """A ratio refers to the smaller size, or to the usual call."""
    costs = []
    for size in sizes:
        async with _filled(size) as node:
            plain = [
                await _cost(node, "code", f"customer-{n * size // TURNS // ROUNDS}")
                for n in range(ROUNDS)
            ]
            in_a_row = [await _cost(node, "code", await _served(node)) for _ in range(ROUNDS)]
            taught = [await _cost(node, "lead", await _taught(node)) for _ in range(ROUNDS)]
            costs.append(
                {
                    "ten turns, spread over the history": plain,
                    "ten turns in a row": in_a_row,
                    "ten turns and a lesson, with two copies": taught,
                }
            )
            if size == sizes[1]:
                _compare_costs(report, sizes, costs)
                await _beside_erasures(report, node, at_once)


def _compare_costs(
    report: Report, sizes: tuple[int, int], costs: list[dict[str, list[tuple[float, float]]]]
) -> None:
    for name in costs[0]:
        for column, unit in enumerate(("ms of CPU", "KB written")):
            few, many = ([one[column] for one in size[name]] for size in costs)
            report.add(f"{name}, {unit}", f"among {sizes[0]:,} turns", "", median(few))
            report.add_pairs(f"{name}, {unit}", f"among {sizes[1]:,} turns", "", many, few)


async def _cost(node: Node, handle: str, conversation: str) -> tuple[float, float]:
    """Return the CPU time in ms, and the KB that are written, of the node and its broker."""
    await _until_idle(node, SETTLE_S if handle == "lead" else SETTLE_S / 2)
    pid = getattr(node.broker, "server_pid", None)
    meter, written = Meter(pid), _written(pid)
    with meter.timed():
        await _erase(node, handle, conversation, TURNS)
    return 1000 * meter.cpu_s, (_written(pid) - written) / 1000


async def _until_idle(node: Node, least_s: float) -> None:
    """Wait for the node's own work, such as its check of the last events after a start."""
    await asyncio.sleep(least_s)
    while True:
        meter = Meter(getattr(node.broker, "server_pid", None))
        with meter.timed():
            await asyncio.sleep(0.5)
        if meter.cpu_s < IDLE_SHARE * meter.wall_s:
            return


def _written(server: int | None) -> int:
    """Count what is passed to `write`, which includes the broker's replies."""
    return sum(psutil.Process(pid).io_counters().write_chars for pid in {None, server})


async def _erase(node: Node, handle: str, conversation: str, turns: int) -> None:
    erasure = await node.erase(handle, conversation, within_s=600)
    if (erasure.state, erasure.turns) != ("done", turns):
        raise RuntimeError(f"the erasure has ended as {erasure}")


async def _ask(node: Node, conversation: str, lesson: str = "") -> None:
    _lessons.extend(filter(None, [lesson]))
    await node.request("lead", "q" * 300, conversation=conversation)


def _choose(request: object) -> Step | str:
    key = _lessons.pop() if _lessons else ""
    return Step("remember", {"key": key, "text": f"Mind {key}."}) if key else "Noted."


async def _served(node: Node) -> str:
    name = f"recent-{next(_numbers)}"
    for n in range(TURNS):
        await node.request("code", "q" * 300, conversation=name, id=f"{name}-{n}")
    return name


async def _taught(node: Node, turns: int = TURNS, readers: int = 2) -> str:
    """Return a new conversation that has taught a lesson, which `readers` others have read."""
    name = f"teacher-{next(_numbers)}"
    await _ask(node, name, lesson=name)
    for _ in range(turns - 1):
        await _ask(node, name)
    for _ in range(readers):
        await _ask(node, f"reader-{next(_numbers)}")
    return name


async def _beside_erasures(report: Report, node: Node, at_once: int) -> None:
    async def call_code() -> None:
        await node.request("code", "q" * 300, conversation="other")

    customers = [f"customer-{1 + n}" for n in range(at_once)]
    await _until_idle(node, SETTLE_S)
    await _compare_calls(
        report, "code", call_code, [_erase(node, "code", n, TURNS) for n in customers]
    )
    teachers = [await _taught(node, 1, readers=0) for _ in range(at_once // 2)]
    teachers += [f"learner-{next(_numbers)}" for _ in range(at_once // 2)]
    for name in teachers[at_once // 2 :]:
        await _ask(node, name)
    erasures = [_erase(node, "lead", name, 1) for name in teachers]
    await _until_idle(node, SETTLE_S)
    await _compare_calls(report, "lead", lambda: _ask(node, f"new-{next(_numbers)}"), erasures)


async def _compare_calls(
    report: Report, seat: str, call: Callable[[], Awaitable[None]], erasures: list[Awaitable[None]]
) -> None:
    async def took_ms() -> float:
        await asyncio.sleep(0.02)
        began = time.perf_counter()
        await call()
        return 1000 * (time.perf_counter() - began)

    usual = [await took_ms() for _ in range(60)]
    began = time.perf_counter()
    erasing = asyncio.gather(*erasures)
    during = [await took_ms(), await took_ms()]
    while not erasing.done():
        during.append(await took_ms())
    await erasing
    report.add(
        f"{len(erasures)} erasures at `{seat}`, s", "during", "", time.perf_counter() - began
    )
    # The slowest of many calls is slower than that of 60, also without an erasure.
    afterwards = [await took_ms() for _ in during]
    for name, figure in (("median", median), ("90th percentile", _p90), ("slowest", max)):
        subject = f"a call of `{seat}`, {name}, ms"
        report.add(subject, "usually", "", figure(usual))
        report.add(subject, "during", "", figure(during), figure(during) / figure(usual))
        later = figure(afterwards)
        report.add(subject, "as many calls afterwards", "", later, later / figure(usual))


def _p90(values: list[float]) -> float:
    return quantiles(values, n=10, method="inclusive")[-1]


@asynccontextmanager
async def _filled(turns: int) -> AsyncIterator[Node]:
    with tempfile.TemporaryDirectory() as scratch:
        kept = Path(os.environ.get("CREWLET_BENCH_DATA", scratch), f"erasure-{turns}")
        if not await asyncio.to_thread(kept.exists):
            async with _node(filling := kept.with_suffix(".filling")) as node:
                await _run_turns(node, turns)
                await _copy_turns(node, turns)
                await asyncio.sleep(SETTLE_S)
            filling.rename(kept)
        async with _node(shutil.copytree(kept, Path(scratch, "data"))) as node:
            await node.erase("code", "none", dry_run=True, within_s=300)  # it fills the index
            await _until_idle(node, SETTLE_S)
            yield node


@asynccontextmanager
async def _node(data: Path) -> AsyncIterator[Node]:
    with standing_in(ScriptedModel(_choose)):
        async with Node(parse_company(COMPANY), data=data, web=False) as node:
            yield node


async def _run_turns(node: Node, turns: int) -> None:
    """Each conversation's turns are spread over the whole history."""

    async def call(numbers: Iterator[int]) -> None:
        for n in numbers:
            name = f"customer-{n % (turns // TURNS)}"
            await node.request("code", "q" * 300, conversation=name, id=str(n), timeout_s=600)

    numbers = iter(range(turns))
    await asyncio.gather(*(call(numbers) for _ in range(32)))


async def _copy_turns(node: Node, turns: int) -> None:
    """Give `lead` logs that have a lesson, and the events that say so."""
    await _ask(node, "first", lesson="tone")
    await _ask(node, "second")
    logs = logs_of(node.parts.agents)
    turn = await anext((await logs.reader("lead", "chat:second")).turns())
    now = node.clock.now()

    async def copy(name: str) -> None:
        segments, last = Segments(logs.keeping.store, key_of("lead", name)), None
        for n in range(TURNS):
            own = replace(turn, conversation=name, first=1 + n * len(turn.rows))
            last = await segments.append(own, last, now + timedelta(days=30), now)
            told = PrefetchSummary(
                agent_role="lead", turn_id=new_id(), lessons=("lead/tone",), bytes=90, ms=1
            )
            event = Event.new(told.TYPE, at=node.clock.now(), trace=Trace.root(), body=told)
            await node.broker.publish(topics.event(event.type), encode(event), message_id=event.id)
            node.record.add(event)

    for some in batched(range(turns // TURNS), 32, strict=False):
        await asyncio.gather(*(copy(f"chat:old-{n}") for n in some))
