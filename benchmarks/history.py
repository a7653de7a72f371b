"""The time of a page of `history` among 1,000 turns and among 100,000.

Half of the turns are in the conversation that is read. Their events go straight into the node's
event store, spread over its last ten days, because a node would need ten minutes to run them.
The broker gets those that it would have kept.
"""

import asyncio
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.report import Report
from crewlet import Node, Turn, topics
from crewlet.company import parse_company
from crewlet.events import Event, Trace, encode
from crewlet.events.bodies import AgentTurnCompleted, AgentTurnStarted, TaskAssigned
from crewlet.events.ids import new_id
from crewlet.storage.event_store.rows import Key, micros
from crewlet.storage.history.cursor import cursor_of

SPAN: Final = timedelta(days=10)
PAGE: Final = 50
BATCH: Final = 1000


def run(*, quick: bool) -> Report:
    report = Report("history")
    asyncio.run(measure(report, (400, 800) if quick else (1000, 100_000)))
    return report


async def measure(report: Report, sizes: tuple[int, int]) -> None:
    """The sizes take turns, and a ratio refers to the smaller one."""
    middle = cursor_of("events", Key(micros(datetime.now(UTC) - SPAN / 2), ""))
    pages = {
        "the newest page of 50": ("long", "", PAGE),
        "a page from the middle": ("long", middle, PAGE),
        "a conversation of one task": ("customer-1", "", 1),
    }
    async with filled(sizes[0]) as (small, _), filled(sizes[1]) as (large, _):
        for name, page in pages.items():
            rounds = [[await _page_ms(node, *page) for node in (small, large)] for _ in range(41)]
            _compare(report, name, sizes, rounds)


def _compare(report: Report, name: str, sizes: tuple[int, int], rounds: list[list[float]]) -> None:
    usual, among_many = zip(*rounds, strict=True)
    report.add(name, f"among {sizes[0]:,} turns", "ms", median(usual))
    report.add_pairs(name, f"among {sizes[1]:,} turns", "ms", among_many, usual)


async def _answer(turn: Turn) -> str:
    return "done"


@asynccontextmanager
async def filled(turns: int) -> AsyncIterator[tuple[Node, Path]]:
    """Yield a node that has had so many turns, and its data folder."""
    with tempfile.TemporaryDirectory() as data:
        async with open_node(Path(data)) as node:
            await add_turns(node, turns)
            yield node, Path(data)


def open_node(data: Path) -> Node:
    company = parse_company("{name: Bench, roles: [{name: dev}]}")
    return Node(company, turn=_answer, data=data, web=False)


async def add_turns(node: Node, turns: int) -> None:
    start = node.clock.now() - SPAN
    for first in range(0, turns, BATCH):
        numbers = range(first, min(first + BATCH, turns))
        events = [one for n in numbers for one in _turn(n, start + SPAN * n / turns)]
        await node.record.insert(list(map(encode, events)), durable=False)
        kept = (one for one in events if one.type != TaskAssigned.TYPE)
        await asyncio.gather(*(_retain(node, one) for one in kept))


async def _retain(node: Node, event: Event) -> None:
    await node.broker.publish(topics.event(event.type), encode(event), message_id=event.id)


async def _page_ms(node: Node, conversation: str, before: str, answers: int) -> float:
    began = time.monotonic()
    page = await node.history("dev", conversation, PAGE, before)
    took_ms = 1000 * (time.monotonic() - began)
    if sum(one.state == "done" for one in page.exchanges) != answers:
        raise RuntimeError(f"a page of {conversation} lacks answers")
    return took_ms


def _turn(number: int, at: datetime) -> Iterator[Event]:
    key = f"chat:customer-{number}" if number % 2 else "chat:long"
    trace, task, turn = Trace.root(), new_id(), f"turn-{new_id()}"
    asked = TaskAssigned(handle="dev", text="q" * 300)
    payload = {"recipient_handle": "dev", "conversation_identity": key}
    yield Event.new(asked.TYPE, id=task, at=at, trace=trace, payload=payload, body=asked)
    started = AgentTurnStarted(
        turn_id=turn, agent_id="dev", agent_role="dev", triggers=(task,), conversation_key=key
    )
    yield Event.new(started.TYPE, at=at + timedelta(seconds=0.1), trace=trace, body=started)
    ended = AgentTurnCompleted(
        turn_id=turn,
        agent_id="dev",
        agent_role="dev",
        triggers=(task,),
        conversation_key=key,
        outcome="ack",
        answer="a" * 700,
        summary="dev finished a turn",
    )
    yield Event.new(ended.TYPE, at=at + timedelta(seconds=1), trace=trace, body=ended)
