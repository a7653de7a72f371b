"""Runs the seats of a company file on whole nodes, in virtual time and under faults."""

from __future__ import annotations

import asyncio
import itertools
import math
import random
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, cast

from msgspec import Struct, field

from actors.ports import BrokerError
from actors.system import LoopClock, run_virtual
from actors.system.virtual import VirtualLoop
from crewlet import topics
from crewlet.adapters.adapter import Adapter
from crewlet.agents.models.scripted import ModelRequest, ScriptedModel, Step, standing_in
from crewlet.broker.letter_reads import event_of
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory.client import MemoryClient
from crewlet.common.user_code import is_async, load
from crewlet.company import Company, HandlerSpec
from crewlet.errors import ConfigError, CrewletError
from crewlet.events import Event, types
from crewlet.framework.feature import Parts
from crewlet.node import Node
from crewlet.testing.offline import FunctionTools, loaded, node_of, offline
from crewlet.testing.simulated.quiet import quiet
from crewlet.testing.simulation import TEXTS
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Abandon, Ack, Answered, Outcome, Suspend, Turn
from crewlet.turns.hooks import Call, TurnHooks

NODES: Final = 2
RECOVERY_S: Final = 180
"""Virtual seconds without faults in which the fleet may work off its messages."""

FAULTS: Final = ("kill", "kill", "drain", "broker outage", "model outage")

WRITE: Final = Tool(
    name="simulated_write",
    description="A write that must not be repeated.",
    parameters={"type": "object"},
    writes=True,
)


class SeatResult(Struct, kw_only=True):
    """One seat over all seeds. `runs` says whether its own `function` ran, or a `scripted` model.

    `succeeded` and `failed` count turns. `waiting` tasks were still in the inbox at the end, and
    `dead` ones became dead letters. `reason` is why the last failed turn failed."""

    handle: str
    runs: str
    tasks: int = 0
    succeeded: int = 0
    failed: int = 0
    waiting: int = 0
    dead: int = 0
    reason: str = ""


class CompanyReport(Struct, kw_only=True):
    """`faults` counts by kind. `problems` is empty if the company has passed."""

    seats: list[SeatResult]
    seeds: int = 0
    writes: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)


def simulate_company(
    file: Company | Path | str,
    *,
    seeds: Iterable[int] = range(1, 4),
    minutes: float = 2.0,
    texts: Sequence[str] = TEXTS,
    tools: Mapping[str, Callable[..., Any]] | None = None,
) -> CompanyReport:
    """Send `texts` to the file's seats for `minutes` of faults, once for each seed.

    Python handlers run as they are, with `tools` as in `company`. All other seats, and adapters,
    run the `agent` handler with a scripted model that writes once for each task. Assert that the
    report has no `problems`: a lost task, a repeated write, or a seat without a successful turn.
    """
    if not 0 < minutes < math.inf or isinstance(texts, str) or not texts:
        raise ValueError("minutes must be a positive number, and texts a sequence of texts")
    given, folder = loaded(file)
    if not given.agents():
        raise ConfigError(f"{given.name} has no agent to simulate")

    def is_replaced(spec: HandlerSpec) -> bool:
        if spec.python:  # an adapter's own model would be called for real
            return isinstance(load(spec.python, folder), Adapter)
        return not (spec.agent or spec.openai)

    company = offline(given, is_replaced)
    functions = FunctionTools(given, tools or {})
    report = CompanyReport(seats=[_result(company, seat.handle) for seat in company.agents()])
    for seed in seeds:
        run = _Run(company, folder, functions, report, seed)
        with quiet():
            run_virtual(lambda: run.play(minutes * 60.0, texts), seed=seed)  # noqa: B023
        report.seeds += 1
    for seat in report.seats:
        if not seat.succeeded:
            why = seat.reason or ("it has no handler" if seat.runs == "nothing" else "none ended")
            report.problems.append(f"no turn of {seat.handle} succeeded: {why}")
    return report


def _spec_of(company: Company, handle: str) -> HandlerSpec | None:
    return None if (seat := company.seat(handle)) is None else company.handler_of(seat)


def _result(company: Company, handle: str) -> SeatResult:
    spec = _spec_of(company, handle)
    runs = "nothing" if spec is None else "function" if spec.python else "scripted"
    return SeatResult(handle=handle, runs=runs)


class _Run:
    """The simulation of one seed. With `tools` and `call`, it also provides the tool WRITE."""

    def __init__(
        self,
        company: Company,
        folder: Path | None,
        functions: FunctionTools,
        report: CompanyReport,
        seed: int,
    ) -> None:
        self._company = company
        self._folder = folder
        self._report = report
        self._seed = seed
        self._seats = {seat.handle: seat for seat in report.seats}
        self._random = random.Random(seed)  # noqa: S311 - a simulation, not a secret
        self._added = Parts(
            tools=(functions, self), hooks=TurnHooks(wrap=(self._watch,)), listeners=(self._count,)
        )
        self._broker = MemoryBroker()
        self._nodes: dict[Node, MemoryClient] = {}
        self._names = (f"node-{number}" for number in itertools.count(1))
        self._ending: list[asyncio.Task[None]] = []
        self._model_is_down = False
        self._open: dict[str, str] = {}  # the seat of each task that was sent, by event id
        self._ended: set[str] = set()  # the event ids of the tasks that have ended
        self._writes: Counter[str] = Counter()

    async def play(self, seconds: float, texts: Sequence[str]) -> None:
        """Start the nodes, send tasks under faults for `seconds`, let them recover, and check."""
        clock = asyncio.get_running_loop().time
        with standing_in(ScriptedModel(self._choose)):
            try:
                for _ in range(NODES):
                    await self._start_node()
                until = clock() + seconds
                await asyncio.gather(self._send(until, texts), self._inject(until))
                for _ in range(RECOVERY_S):
                    if self._ended.issuperset(self._open):
                        break
                    await asyncio.sleep(1.0)
                await self._check()
            finally:
                for node in list(self._nodes):
                    self._kill(node)
                await asyncio.gather(*self._ending, return_exceptions=True)

    async def _start_node(self) -> None:
        client = self._broker.client(next(self._names))
        clock = LoopClock(asyncio.get_running_loop())
        node = node_of(self._company, self._folder, client, clock, self._added)
        await node.start()
        self._nodes[node] = client

    def _kill(self, node: Node) -> None:
        self._nodes.pop(node).crash()
        node.failed = True  # so that the stop does not drain
        self._ending.append(asyncio.create_task(node.stop()))

    async def _send(self, until: float, texts: Sequence[str]) -> None:
        """Send tasks to the seats in turn until the time `until`, and at least one to each seat."""
        clock = asyncio.get_running_loop().time
        handles = list(self._seats)
        pause_s = min(4.0, (until - clock()) / len(handles))
        while (number := len(self._open)) < len(handles) or clock() < until:
            handle = handles[number % len(handles)]
            task = f"task-{self._random.getrandbits(32):08x}"
            with suppress(BrokerError, CrewletError):
                node = self._random.choice(list(self._nodes))
                sent = await node.send(handle, self._random.choice(texts), conversation=task)
                self._open[sent.event.id] = handle
                self._seats[handle].tasks += 1
            await asyncio.sleep(self._random.uniform(0, 2 * pause_s))

    async def _inject(self, until: float) -> None:
        """Cause one random fault after another. A kill or a drain hits the busiest node."""
        clock = asyncio.get_running_loop().time
        pick = self._random
        while clock() < until:
            await asyncio.sleep(pick.uniform(3, 20))
            fault = pick.choice(FAULTS)
            self._report.faults[fault] = self._report.faults.get(fault, 0) + 1
            node = max(self._nodes, key=lambda one: len(one.turns.all_running()))
            if fault == "kill":
                self._kill(node)
            elif fault == "drain":
                del self._nodes[node]
                self._ending.append(asyncio.create_task(node.stop()))
            self._broker.down = fault == "broker outage"
            self._model_is_down = fault == "model outage"
            await asyncio.sleep(pick.uniform(1, 10))
            self._broker.down = self._model_is_down = False
            if len(self._nodes) < NODES:
                await self._start_node()

    async def _choose(self, asked: ModelRequest) -> str | Step:
        """Play the model: call WRITE unless the conversation already has a tool result.

        It remembers nothing itself. So a write is repeated if crewlet loses the conversation's log.
        """
        await asyncio.sleep(self._random.uniform(0.5, 2))
        if self._model_is_down:
            raise ConnectionError("the simulated model is down")
        task = re.search(r"task-[0-9a-f]{8}", asked.text)
        if task is None or asked.results or WRITE.name not in asked.tools:
            return "Done."
        return Step(WRITE.name, {"task": task[0], "wording": self._random.getrandbits(32)})

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return (WRITE,) if self._seats[turn.seat.handle].runs == "scripted" else ()

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        self._writes[f"{arguments['task']} of {turn.seat.handle}"] += 1
        await asyncio.sleep(self._random.uniform(0.5, 2))
        return ToolResult("written")

    async def _watch(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Run a turn, and note which tasks it ended.

        A synchronous handler runs in a thread, and virtual time is told to wait for that.
        """
        loop = cast(VirtualLoop, asyncio.get_running_loop())
        spec = _spec_of(self._company, turn.seat.handle)
        threads = int(bool(spec and spec.python and not is_async(load(spec.python, self._folder))))
        loop.threads_at_work += threads
        try:
            outcome = await call(turn)
        finally:
            loop.threads_at_work -= threads
        if isinstance(outcome, Ack | Answered | Abandon | Suspend):
            self._ended.update(event.id for event in turn.events)
        return outcome

    def _count(self, topic: str, event: Event) -> None:
        if event.type == types.DEAD_LETTER_STORED:
            self._ended.add(event.value("event_id", str, ""))
        elif event.type == types.AGENT_TURN_COMPLETED:
            seat = self._seats[event.value("agent_role", str, "")]
            if event.value("outcome", str, "") in ("ack", "suspend"):
                seat.succeeded += 1
            else:
                seat.failed += 1
                seat.reason = event.value("reason", str, "") or seat.reason

    async def _check(self) -> None:
        """Add lost tasks and repeated writes to the report."""
        broker = next(iter(self._nodes.values()))
        report = self._report
        letters = map(event_of, await broker.dead_letters(len(self._open)))
        dead = {event.id for event in letters if event is not None}
        for handle, seat in self._seats.items():
            sent = {task for task, to in self._open.items() if to == handle}
            unfinished = len(sent - self._ended - dead)
            boxes = await broker.list(topics.inbox(handle))
            in_inbox = sum(box.waiting + box.in_flight for box in boxes)
            seat.dead += len(sent & dead)
            seat.waiting += min(unfinished, in_inbox)
            if unfinished > in_inbox:
                report.problems.append(
                    f"seed {self._seed}: {handle} lost {unfinished - in_inbox} tasks"
                )
        report.writes += self._writes.total()
        for task, count in self._writes.items():
            if count > 1:
                report.problems.append(f"seed {self._seed}: {task} was written {count} times")
