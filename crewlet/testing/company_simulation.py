"""Runs the seats of a company file on whole nodes, in virtual time and under faults."""

import asyncio
import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from msgspec import Struct, field

from actors.system import run_virtual
from crewlet.adapters.adapter import Adapter
from crewlet.agents.models.scripted import ModelRequest, ScriptedModel, Step, standing_in
from crewlet.common.user_code import is_async, load
from crewlet.company import Company, HandlerSpec
from crewlet.errors import ConfigError
from crewlet.testing.offline import FunctionTools, loaded, offline
from crewlet.testing.simulated.comparison import Reference
from crewlet.testing.simulated.invariants import Invariant, Invariants, check_invariants
from crewlet.testing.simulated.quiet import quiet
from crewlet.testing.simulated.whole_nodes import NodeRun, Setup
from crewlet.testing.simulated.workload import RESULTS, TEXTS, Signals, Workload, faults_of
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

WRITE: Final = Tool(
    name="simulated_write",
    description="A write that must not be repeated.",
    parameters={"type": "object"},
    writes=True,
)


class SeatResult(Struct, kw_only=True):
    """One seat over all seeds. `runs` says whether its own `function` ran, or a `scripted` model.

    `succeeded` and `failed` count turns. `waiting` tasks had not ended at the end, and `dead` ones
    became dead letters. `reason` is why the last failed turn failed."""

    handle: str
    runs: str
    tasks: int = 0
    succeeded: int = 0
    failed: int = 0
    waiting: int = 0
    dead: int = 0
    reason: str = ""


class CompanyReport(Struct, kw_only=True):
    """`problems` is empty if the company has passed. `unchecked` says what that does not show.

    `faults` counts by kind, and `writes` those of the scripted model. `compared` counts the tasks
    whose results were compared with a run without faults."""

    seats: list[SeatResult]
    seeds: int = 0
    writes: int = 0
    compared: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    unchecked: list[str] = field(default_factory=list)


def simulate_company(
    file: Company | Path | str,
    *,
    seeds: Iterable[int] = range(1, 4),
    minutes: float = 2.0,
    texts: Sequence[str] = TEXTS,
    tools: Mapping[str, Callable[..., Any]] | None = None,
    signals: Signals | None = None,
    results: Sequence[str] = RESULTS,
    invariants: Mapping[str, Invariant] | None = None,
    compare: bool = True,
) -> CompanyReport:
    """Send `texts` to the file's seats for `minutes` of faults, once for each seed.

    Python handlers run as they are, with `tools` as in `company`. All other seats, and adapters,
    run the `agent` handler with a scripted model that writes once for each task. `signals`,
    `results`, `invariants` and `compare` are those of `simulate`.

    Assert that the report has no `problems`: a lost task, a repeated write, a broken invariant, a
    result that the faults have changed, or a seat without a successful turn.
    """
    if not 0 < minutes < math.inf:
        raise ValueError(f"minutes={minutes!r} must be a positive, finite number")
    workload = Workload(texts, {} if signals is None else signals, results)
    named = check_invariants({} if invariants is None else invariants)
    original, folder = loaded(file)
    if not original.agents():
        raise ConfigError(f"{original.name} has no agent to simulate")
    campaign = _Campaign(original, folder, workload, minutes * 60.0, tools or {}, named)
    with quiet():
        for seed in seeds:
            campaign.add(seed, compare=compare)
    return campaign.end()


class _Campaign:
    """Plays seeds, and adds them up in a report."""

    def __init__(
        self,
        original: Company,
        folder: Path | None,
        workload: Workload,
        seconds: float,
        tools: Mapping[str, Callable[..., Any]],
        invariants: Mapping[str, Invariant],
    ) -> None:
        def is_replaced(spec: HandlerSpec) -> bool:
            if spec.python:  # an adapter's own model would be called for real
                return isinstance(load(spec.python, folder), Adapter)
            return not (spec.agent or spec.openai)

        company = offline(original, is_replaced)
        specs = {seat.handle: company.handler_of(seat) for seat in company.agents()}
        python = {handle: spec.python for handle, spec in specs.items() if spec and spec.python}
        threaded = [handle for handle, name in python.items() if not is_async(load(name, folder))]
        self._setup = Setup(
            company=company, workload=workload, seconds=seconds, folder=folder, threaded=threaded
        )
        self._functions = FunctionTools(original, tools)
        self._invariants = invariants
        self._reference: Reference | None = None
        self._durable: set[str] = set()
        self._report = CompanyReport(
            seats=[
                SeatResult(
                    handle=handle,
                    runs="function" if handle in python else "scripted" if spec else "nothing",
                )
                for handle, spec in specs.items()
            ]
        )

    def add(self, seed: int, *, compare: bool) -> None:
        report = self._report
        run, model = run_virtual(partial(self._play, seed), seed=seed)
        problems = [f"{seat} lost {count} tasks" for seat, count in run.lost.items() if count]
        problems += [f"{task} was written {n} times" for task, n in model.writes.items() if n > 1]
        if compare and run.durable:
            if self._reference is None:
                self._reference = Reference(run_virtual(partial(self._play, None))[0].endings)
            problems += self._reference.differences(run.endings)
        report.problems += [f"seed {seed}: {text}" for text in problems]
        report.unchecked += run.unchecked()
        report.seeds += 1
        report.writes += model.writes.total()
        report.faults = dict(run.fleet.faults + Counter(report.faults))
        self._durable |= run.durable
        for seat in report.seats:
            turns = run.turns[seat.handle]
            tasks = [task for task in run.tasks.values() if task.case.seat == seat.handle]
            seat.tasks += len(tasks)
            seat.waiting += sum(not task.has_ended for task in tasks)
            seat.dead += sum(one.status.outcome == "dead_letter" for one in tasks if one.status)
            seat.succeeded += turns.succeeded
            seat.failed += turns.reasons.total()
            seat.reason = next(filter(None, reversed(turns.reasons)), seat.reason)

    async def _play(self, seed: int | None) -> tuple[NodeRun, _Model]:
        """Play a seed, or with None the run without faults."""
        where = "the run without faults" if seed is None else f"seed {seed}"
        run = NodeRun(self._setup, seed)
        model = _Model(run, {one.handle for one in self._report.seats if one.runs == "scripted"})
        run.tools += [self._functions, model]
        broken: dict[str, str] = {}
        invariants = Invariants(self._invariants)
        invariants.listen(run.history, where, broken.setdefault)
        with standing_in(ScriptedModel(model.choose)):
            await run.play(None if seed is None else tuple(faults_of(seed, self._setup.seconds)))
        if invariants.error is not None:
            raise invariants.error
        self._report.problems += [f"{where}: {name}: {text}" for name, text in broken.items()]
        return run, model

    def end(self) -> CompanyReport:
        report = self._report
        unchecked = [*report.unchecked, *(self._reference.unchecked if self._reference else ())]
        report.compared = self._reference.compared if self._reference else 0
        for seat in report.seats:
            if not seat.succeeded:
                why = "it has no handler" if seat.runs == "nothing" else "none ended"
                report.problems.append(f"no turn of {seat.handle} succeeded: {seat.reason or why}")
        functions = [seat.handle for seat in report.seats if seat.runs == "function"]
        if functions and not self._invariants:
            effects = f"whether {', '.join(functions)} made an outside effect twice"
            unchecked.insert(0, f"{effects}: only an invariant of yours can see that")
        compared = self._durable if self._reference else ()
        if others := [handle for handle in functions if handle not in compared]:
            unchecked.append(f"whether faults change the answers of {', '.join(others)}")
        if self._durable:
            unchecked.append("cancels, and so each `undo`")
        if scripted := [seat.handle for seat in report.seats if seat.runs == "scripted"]:
            unchecked.append(f"the own models, programs and tools of {', '.join(scripted)}")
        report.unchecked = list(dict.fromkeys(unchecked))
        return report


class _Model:
    """Plays the model of the scripted `seats`, and their tool WRITE."""

    def __init__(self, run: NodeRun, seats: set[str]) -> None:
        self.writes = Counter[str]()
        self._fleet = run.fleet
        self._random = run.random
        self._seats = seats

    async def choose(self, asked: ModelRequest) -> str | Step:
        """Call WRITE unless the conversation already has a tool result.

        It remembers nothing itself. So a write is repeated if crewlet loses the conversation's log.
        """
        await asyncio.sleep(self._random.uniform(0.5, 2))
        if self._fleet.model_is_down:
            raise ConnectionError("the simulated model is down")
        task = re.search(r"task-\d{8}", asked.text)
        if task is None or asked.results or WRITE.name not in asked.tools:
            return "Done."
        return Step(WRITE.name, {"task": task[0], "wording": self._random.getrandbits(32)})

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return (WRITE,) if turn.seat.handle in self._seats else ()

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        self.writes[f"{arguments['task']} of {turn.seat.handle}"] += 1
        await asyncio.sleep(self._random.uniform(0.5, 2))
        return ToolResult("written")
