"""Detached runs in the simulation: the real rows and pipeline, with programs that only take time.

A program lives on its machine, so it outlives the node's process.
"""

import asyncio
from collections import Counter, defaultdict
from contextlib import suppress
from random import Random

import msgspec
import pytest

from actors.simulation.checkers.checker import Rules
from actors.simulation.fault_plan import plan
from actors.simulation.fleet import Fleet
from actors.simulation.run import run
from crewlet.broker.coordination.store import RUNS
from crewlet.company import parse_company
from crewlet.events import types
from crewlet.testing.simulated.company import CompanySite
from crewlet.testing.simulated.environment import FAST_BACKOFF
from crewlet.testing.simulated.failures import Failures
from crewlet.testing.simulated.quiet import quiet
from crewlet.turns.context import adopted_by, fence_of
from crewlet.turns.contract.outcomes import Interrupted
from crewlet.turns.contract.turn import Ack, Nak
from crewlet.turns.runs.programs import UNKNOWN, ProgramRuns
from crewlet.turns.runs.state_machine import Process, Run
from crewlet.turns.settling.suspend import run_origin

pytestmark = pytest.mark.slow

COMPANY = parse_company("{name: T, roles: [{name: Dev}, {name: Ops}, {name: Qa}]}")
ENDS = (types.RUN_COMPLETED, types.RUN_FAILED)


class Program:
    """The handler and the `Machines` of one seat in one process. It follows `ProgramTurn`."""

    program = "simulated"

    def __init__(self, site, host, rows):
        self._site, self._host, self._rows = site, host, rows
        self._runners = site.runners[host.name]

    async def clear(self, handle):
        self._runners.pop(handle, None)

    async def is_serving(self, node):
        return any(host.name == node and host.works for host in self._site.fleet.hosts)

    async def send(self, handle, node):
        await self._host.runtime.move(handle, node)

    async def __call__(self, turn):
        site, handle = self._site, turn.seat.handle
        if (row := adopted_by(turn)) is not None:
            site.seen["adopted"] += 1
        elif (row := await self._start(turn)) is None:
            return Interrupted("no run", 0.1)
        run_id, ends_at = self._runners.get(handle, ("", 0.0))
        if run_id != row.run_id:
            return Interrupted("lost: its folder is gone", 0.0, keeps_run=False)
        await asyncio.sleep(ends_at - site.fleet.world.now)
        return Nak("not this time") if site.chance.random() < 0.02 else Ack("done")

    async def _start(self, turn):
        site, host, handle = self._site, self._host, turn.seat.handle
        await self.clear(handle)
        origin = run_origin(turn, host.name, "", tuple(event.id for event in turn.events))
        process = Process(program=self.program, deadline=host.clock.now())
        with suppress(*UNKNOWN):
            if row := await self._rows.open(handle, origin, process, fence_of(turn)):
                length_s = 0.02 if site.temper.calm else site.chance.uniform(0, 12)
                self._runners[handle] = row.run_id, site.fleet.world.now + length_s
                site.started(row)
                with suppress(*UNKNOWN):
                    await self._rows.update(row, pid=1)
                return row
        return None


class RunSite(CompanySite):
    def __init__(self, fleet, seen):
        super().__init__(fleet, COMPANY, None, ["work"], Failures())
        self.seen = seen
        self.chance = Random(fleet.plan.seed)
        self.runners = defaultdict(dict)
        self._programs = set()
        self._events = defaultdict(set)

    async def handler_for(self, host, services, seat):
        program = services.runs.programs.machines = Program(self, host, services.runs.programs)
        services.queue.add_listener(self._published)
        await services.runs.recover(seat)
        return program

    def _published(self, topic, event):
        if event.type in (types.RUN_STARTED, *ENDS):
            self._events[event.value("run_id", str, "")].add((event.type, event.id))

    def rows(self):
        entries = self.broker.shelves.of(RUNS).begins_with("")
        return [msgspec.json.decode(entry.value, type=Run) for entry in entries]

    def started(self, row):
        self._programs.add(row.run_id)
        of_seat = (one for one in self.rows() if one.handle == row.handle and not one.over)
        if len(live := [one.run_id for one in of_seat if one.run_id in self._programs]) > 1:
            self.fleet.fail("one live run", f"{row.handle} has the runs {live}")

    def audit(self):
        for row in (one for one in self.rows() if one.run_id in self._programs):
            ends = [kind for kind, _ in self._events[row.run_id] if kind in ENDS]
            if not row.told or len(ends) > 1:
                self.fleet.fail("one end", f"{row.run_id} is {row.state.value}, with ends {ends}")
            self.seen["lost" if row.end and row.end.text.startswith("lost") else "ended"] += 1
        return super().audit()


@pytest.fixture(autouse=True)
def _without_two_promises(monkeypatch):
    """Waiting mail gets its delivery back (S11), and an adopted turn goes first (S17)."""
    fail = Fleet._fail
    monkeypatch.setattr(
        Fleet, "_fail", lambda fleet, name, text: name in ("S11", "S17") or fail(fleet, name, text)
    )


def played(seed, seen, faults_s=120.0):
    this = plan(seed, "swarm", faults_s=faults_s)
    slack_s = 1.0 + this.knobs.linger_s
    limits = {"max_batch": COMPANY.batch_options.cap, "lift_s": slack_s, "graceful_s": slack_s}
    with quiet():
        rules = Rules(backoff=FAST_BACKOFF, **limits)
        return run(this, lambda fleet: RunSite(fleet, seen), rules=rules, faults_s=faults_s)


@pytest.mark.certifies(596)
@pytest.mark.parametrize("seeds", [(4, 7), pytest.param(range(100), marks=pytest.mark.campaign)])
@pytest.mark.timeout(900)
def test_a_seat_has_at_most_one_live_run_and_each_start_has_one_end(seeds):
    seen = Counter()
    for seed in seeds:
        assert played(seed, seen).violations == (), seed
    assert seen["ended"] and seen["lost"] and seen["adopted"]


@pytest.mark.long
def test_a_second_live_run_is_found(monkeypatch):
    async def nothing(*args, **named):
        return None

    monkeypatch.setattr(ProgramRuns, "end", nothing)
    monkeypatch.setattr(ProgramRuns, "before_turn", nothing)
    assert played(1, Counter()).violations[0].invariant == "one live run"
