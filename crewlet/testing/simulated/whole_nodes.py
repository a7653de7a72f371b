"""One simulated run on whole nodes: it sends tasks and their signals under faults, until they end.

The run plays a round of faults, and then gives time to recover. If tasks then wait for a later
time, the run skips to it and plays another round, so that faults also meet the steps after a long
sleep.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, Final, cast

import msgspec
from msgspec import Struct, field

from actors.simulation.fault_plan import Decision
from actors.simulation.history import History
from actors.system import LoopClock
from actors.system.virtual import VirtualLoop
from crewlet import topics
from crewlet.broker.memory.client import MemoryClient
from crewlet.common.task_status import TaskStatus
from crewlet.common.wording import counted
from crewlet.company import Company
from crewlet.errors import NodeRefused
from crewlet.events import Event, types
from crewlet.events.ids import named_id
from crewlet.framework.feature import Parts
from crewlet.node import Node
from crewlet.testing.offline import node_of
from crewlet.testing.simulated.comparison import Case, TaskEnd, without_ids
from crewlet.testing.simulated.faulty_fleet import FaultyFleet
from crewlet.testing.simulated.workload import MOST_CASES, Workload
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.tool_source import ToolSource
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call, TurnHooks
from crewlet.turns.runs.state_machine import Run, RunState

RECOVERY_S: Final = 180
"""Virtual seconds after a round's faults in which the fleet may work off its messages."""

IDLE_S: Final = 40
"""A round ends early after this long without a turn. A takeover and a retry come sooner."""

APART_S: Final = 70
"""Between two equal tasks of the run without faults, so that a time in their answers differs."""

MOST_ROUNDS: Final = 8
POLL_S: Final = 2.0


class Setup(Struct, frozen=True, kw_only=True):
    """What all runs of a simulation share. The seats of `threaded` have a plain function."""

    company: Company
    workload: Workload
    seconds: float
    folder: Path | None = None
    threaded: Collection[str] = ()


class Task(Struct):
    """`unsent` has its signals that are still to come, and `missed` is set if one came too late.

    `status` is the latest that was read. It is None if a turn has run since.
    """

    id: str
    case: Case
    unsent: dict[str, bytes]
    missed: bool = False
    was_cut: bool = False
    status: TaskStatus | None = None

    @property
    def has_ended(self) -> bool:
        return self.status is not None and self.status.has_ended

    @property
    def was_worn_out(self) -> bool:
        """Whether crashes may have used up its attempts, as a low `retry.attempts` lets them."""
        return self.was_cut and self.status is not None and self.status.outcome == "dead_letter"


class Turns(Struct):
    """The turns of a seat. `reasons` counts why they have failed."""

    succeeded: int = 0
    reasons: Counter[str] = field(default_factory=Counter)


class NodeRun:
    """Create it on a virtual loop, and call `play`. `handler` serves each seat without its own."""

    def __init__(
        self, setup: Setup, seed: object, handler: Callable[..., Any] | None = None
    ) -> None:
        self._loop = cast(VirtualLoop, asyncio.get_running_loop())
        self.history = History(self._loop.time)
        self.random = Random(f"run {seed}")  # noqa: S311 - a simulation, not a secret
        self.fleet = FaultyFleet(self._new_node, self.history, self.random)
        self.tools: list[ToolSource] = []
        self.tasks: dict[str, Task] = {}
        self.turns = {seat.handle: Turns() for seat in setup.company.agents()}
        self.lost = Counter[str]()
        """By seat, the tasks that have not ended and are nowhere to be found."""
        self.durable: set[str] = set()
        """The seats that have used a step or a wait."""
        self._setup = setup
        self._handler = handler
        self._cases = {seat: setup.workload.cases(seat) for seat in self.turns}
        self._by_event: dict[str, Task] = {}
        self._busy_at = 0.0

    async def play(self, decisions: Sequence[Decision] | None) -> None:
        """Play the rounds. Without `decisions`, send each case twice and cause no fault."""
        try:
            await self.fleet.fill()
            sending = self._send_each() if decisions is None else self._send_at_random()
            await self._round(decisions or (), sending)
            for _ in range(MOST_ROUNDS - 1):
                if (ahead_s := self._next_deadline_s()) is None:
                    break
                await self.fleet.skip(max(0.0, ahead_s - POLL_S))
                await self._round(decisions or (), asyncio.sleep(POLL_S))
            await self._find_lost()
            self.history.add("over")
        finally:
            await self.fleet.close()

    @property
    def endings(self) -> list[TaskEnd]:
        """How the tasks of the `durable` seats have ended, unless a signal came too late."""
        return [
            TaskEnd(
                task.id,
                task.case,
                status.state,
                without_ids(status.answer or "", task.id, named_id(status.handle, task.id)),
                tuple(sorted(without_ids(name, task.id) for name in self._steps_in(status))),
            )
            for task in self.tasks.values()
            if (status := task.status) and status.has_ended and not task.missed
            if not task.was_worn_out
            if status.handle in self.durable
        ]

    def _steps_in(self, status: TaskStatus) -> list[str]:
        """An early signal is stored like a step, even if the handler never waits for it."""
        return [one.name for one in status.steps if one.name not in self._setup.workload.signals]

    def unchecked(self) -> Iterator[str]:
        """Yield what this run says nothing about."""
        workload = self._setup.workload
        if workload.combinations > MOST_CASES:
            yield f"all but {MOST_CASES} of {workload.combinations:,} mixes of texts and signals"
        for task in self.tasks.values():
            seat = task.case.seat
            waits = task.status.waits if task.status else ()
            if task.was_worn_out and seat in self.durable:
                yield f"the results of {seat} that became dead letters after a crash"
            if task.missed and seat in self.durable:
                yield f"the results of {seat} whose signal came after its time-out"
            for wait in (one for one in waits if one.kind == "signal" and one.until is None):
                yield f"what {seat} does after the signal {wait.name!r}, where none was given"
            if any(wait.until for wait in waits):
                yield f"what {seat} does after {counted(MOST_ROUNDS - 1, 'long wait')}"
            if not waits and not task.has_ended:
                yield f"the results of {seat} that had not come {RECOVERY_S} s after the faults"

    # -- rounds ---------------------------------------------------------------------------

    async def _round(self, decisions: Sequence[Decision], sending: Awaitable[None]) -> None:
        faults = asyncio.gather(sending, self.fleet.inject(decisions))
        while not faults.done():
            await self._poll()
        await faults
        await self.fleet.calm()
        self.history.add("calm")
        self._busy_at = began = self._loop.time()
        while not all(task.has_ended for task in self.tasks.values()):
            now = self._loop.time()
            if any(node.turns.all_running() for node in self.fleet.nodes.values()):
                self._busy_at = now
            killed_at = self.fleet.killed_at
            idle_s = now - max(self._busy_at, killed_at)
            if idle_s > IDLE_S or now > max(began, killed_at) + RECOVERY_S:
                return
            await self._poll()

    def _runs(self) -> Iterator[Run]:
        for node in list(self.fleet.nodes.values()):
            for seat in self.turns:
                yield from (run for run in node.runs.of(seat) if run.state is RunState.RUNNING)

    def _next_deadline_s(self) -> float | None:
        """Return the seconds until the first sleep or time-out ends, or None if there is none."""
        now = LoopClock(self._loop).now()
        ahead = [(run.fails_at - now).total_seconds() for run in self._runs() if run.fails_at]
        return min(ahead, default=None)

    # -- callers --------------------------------------------------------------------------

    async def _send_each(self) -> None:
        for pause_s in (0, APART_S):
            await asyncio.sleep(pause_s)
            for case in (case for cases in self._cases.values() for case in cases):
                await self._send(case)
                await asyncio.sleep(self.random.uniform(0, 2))

    async def _send_at_random(self) -> None:
        """Send tasks while the faults last, and each case at least once."""
        until = self._loop.time() + self._setup.seconds
        cases = [case for cases in self._cases.values() for case in cases]
        self.random.shuffle(cases)
        pause_s = min(4.0, self._setup.seconds / len(cases))
        while (number := len(self.tasks)) < len(cases) or self._loop.time() < until:
            await self._send(cases[number % len(cases)])
            await asyncio.sleep(self.random.uniform(0, 2 * pause_s))

    async def _send(self, case: Case) -> None:
        """Send a task. Half of its signals follow at once, and the others when it waits."""
        id = f"task-{self.random.randrange(10**8):08}"
        task = self._by_event[named_id(case.seat, id)] = Task(id, case, dict(case.signals))
        self.tasks[id] = task
        await self.fleet.call(lambda node: node.send(case.seat, case.text, conversation=id, id=id))
        self.history.add("task_sent", seat=case.seat, msg=id)
        for name in [name for name in task.unsent if self.random.random() < 0.5]:
            await self._signal(task, name)

    async def _signal(self, task: Task, name: str) -> None:
        if (json := task.unsent.pop(name, None)) is None:
            return
        seat, value = task.case.seat, msgspec.json.decode(json)
        try:
            status = await self.fleet.call(lambda node: node.signal(seat, task.id, name, value))
            task.missed |= bool(status.note)
        except NodeRefused:
            status = await self.fleet.call(lambda node: node.status(seat, task.id))
            if not status.has_ended:
                raise
            task.missed |= any(step.name == name for step in status.steps)

    async def _poll(self) -> None:
        """Read what has become of the tasks, send the signals they wait for, and end their runs."""
        await asyncio.sleep(POLL_S)
        await self.fleet.mend()
        for task in list(self.tasks.values()):
            if not task.has_ended and not (task.status and task.status.waits):
                await self._read(task)
        for run in list(self._runs()):
            if not (run.waits or run.request or run.process):
                await self._report(run)

    async def _read(self, task: Task) -> None:
        seat = task.case.seat
        task.status = status = await self.fleet.call(lambda node: node.status(seat, task.id))
        if self._steps_in(status) or status.waits:
            self.durable.add(seat)
        if status.has_ended:
            code, key = status.outcome or "done", status.answer or status.reason
            self.history.add("task_result", seat=seat, msg=task.id, code=code, key=key)
        for wait in status.waits:
            await self._signal(task, wait.name)

    async def _report(self, run: Run) -> None:
        tasks = (self._by_event[one.id] for one in run.origin.tasks if one.id in self._by_event)
        result = next((task.case.result for task in tasks), self._setup.workload.results[0])
        await self.fleet.call(lambda node: node.runs.completed(run.handle, run.run_id, result))

    async def _find_lost(self) -> None:
        for task in self.tasks.values():
            if not task.has_ended:
                await self._read(task)
        await self.fleet.fill()
        broker = next(iter(self.fleet.nodes.values())).broker
        for seat in self.turns:
            statuses = (task.status for task in self.tasks.values() if task.case.seat == seat)
            queued = sum(
                one is not None and one.state in ("waiting", "unknown") for one in statuses
            )
            boxes = await broker.list(topics.inbox(seat))
            self.lost[seat] = max(0, queued - sum(box.waiting + box.in_flight for box in boxes))

    # -- on each node ---------------------------------------------------------------------

    def _new_node(self, client: MemoryClient, clock: LoopClock) -> Node:
        hooks = TurnHooks(wrap=(partial(self._watch, client.node_id),))
        parts = Parts(tools=tuple(self.tools), hooks=hooks, listeners=(self._count,))
        setup = self._setup
        return node_of(setup.company, setup.folder, client, clock, parts, turn=self._handler)

    async def _watch(self, node: str, call: Call, turn: Turn) -> Outcome | Stopped:
        """Run a turn, and record it. Virtual time waits for a handler that runs in a thread."""
        seat = turn.seat.handle
        note = partial(self.history.add, node=node, seat=seat)
        note("turn_start", pos=len(turn.events))
        for id in turn.task_ids:
            note("turn_letter", msg=id)
        threads = int(seat in self._setup.threaded)
        self._loop.threads_at_work += threads
        code = "cut"
        try:
            outcome = await call(turn)
            code = type(outcome).__name__.lower()
        finally:
            self._loop.threads_at_work -= threads
            self._busy_at = self._loop.time()
            note("turn_end", code=code)
            # The handler may also send tasks of its own.
            for task in filter(None, map(self.tasks.get, turn.task_ids)):
                task.was_cut |= node not in self.fleet.nodes
                task.status = task.status if task.has_ended else None
        return outcome

    def _count(self, topic: str, event: Event) -> None:
        if event.type == types.AGENT_TURN_COMPLETED:
            turns = self.turns[event.value("agent_role", str, "")]
            if event.value("outcome", str, "") in ("ack", "suspend"):
                turns.succeeded += 1
            else:
                turns.reasons[event.value("reason", str, "")] += 1
