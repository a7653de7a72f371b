"""Runs one seed, from the first boot to the final checks.

The caller supplies `fleet.site`: the `Environment` with the broker and the program that nodes run.
A violation names the broken property by a code, such as L4, which checkers/ describes.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import BinaryIO, Final

import msgspec
from msgspec import Struct, field

from actors.simulation.checkers import Ownership, Rules, Violation
from actors.simulation.drills import Drills
from actors.simulation.environment import Environment
from actors.simulation.fault_injector import FaultInjector
from actors.simulation.fault_plan import FAULTS_S, Plan
from actors.simulation.fleet import Fleet
from actors.simulation.history import History, Record, named
from actors.simulation.workload import Workload
from actors.simulation.world import World

BOOT_S: Final = 30.0
"""Every seat must have an owner within this time."""

SiteOf = Callable[[Fleet], Environment]


class Outcome(Struct, frozen=True):
    """The result of a seed. `digest` is the hash of its history, `last` has its last records if
    there was a violation, and `figures` the worst values that the checkers measured."""

    seed: int
    profile: str
    violations: tuple[Violation, ...]
    digest: str
    records: int
    handoffs: int
    turns: int
    virtual_s: float
    seen: Mapping[str, int] = field(default_factory=dict)
    figures: Mapping[str, float] = field(default_factory=dict)
    last: tuple[Record, ...] = ()


def run(
    plan: Plan,
    site_of: SiteOf,
    *,
    rules: Rules | None = None,
    faults_s: float = FAULTS_S,
    trace: BinaryIO | None = None,
) -> Outcome:
    """Run the plan until its end or the first violation. `trace` gets each record as a line of
    JSON, with the world's step."""
    world = World(plan.seed)  # type: ignore[abstract] # no sockets or threads
    history = History(lambda: world.now)
    if trace is not None:
        history.hear_all(partial(_write_trace, trace, world))
    fleet = Fleet(world, plan, history, rules or Rules())
    fleet.site = site_of(fleet)
    turns = 0

    def count_turn(record: Record) -> None:
        nonlocal turns
        turns += 1

    history.hear(count_turn, ("turn_start",))
    try:
        world.run(_run_phases(fleet, faults_s))
    finally:
        fleet.close()
        world.close()
    for error in world.broken:
        fleet.fail("code", repr(error)[:500])
    return _outcome(fleet, turns)


def _write_trace(trace: BinaryIO, world: World, record: Record) -> None:
    trace.write(msgspec.json.encode({"step": world.step, **named(record)}) + b"\n")


async def _run_phases(fleet: Fleet, faults_s: float) -> None:
    """Boot the fleet, publish under faults, heal everything, run the drills, and audit."""
    workload = Workload(fleet)
    faults = FaultInjector(fleet, workload)
    drills = Drills(fleet, workload, faults)
    await fleet.site.prepare()
    await _boot(fleet)
    publishing = [asyncio.ensure_future(workload.run())]
    if fleet.plan.knobs.command_rate:
        publishing.append(asyncio.ensure_future(workload.run_commands()))
    await _inject(fleet, faults, faults_s)
    workload.end()
    faults.heal()
    fleet.site.calm()  # handlers stop failing on purpose
    fleet.history.add("calm")
    ticking = asyncio.ensure_future(drills.tick())
    await drills.run()
    ticking.cancel()
    for task in publishing:
        task.cancel()
    fleet.history.add("over")
    audit = fleet.site.audit()
    for checker in fleet.checkers:
        checker.end(audit)


async def _boot(fleet: Fleet) -> None:
    for host in fleet.hosts:
        fleet.boot(host)
    until = fleet.world.now + BOOT_S
    while not fleet.owner.keys() >= set(fleet.site.seats):
        await asyncio.sleep(0.5)
        if fleet.world.now > until:
            missing = [seat for seat in fleet.site.seats if seat not in fleet.owner]
            fleet.fail("L4", f"no node holds {missing} {BOOT_S:g} s after the first boot")
            return


async def _inject(fleet: Fleet, faults: FaultInjector, faults_s: float) -> None:
    faults.begin(fleet.plan.decisions)
    await asyncio.sleep(faults_s)


def _outcome(fleet: Fleet, turns: int) -> Outcome:
    figures: dict[str, float] = {}
    for checker in fleet.checkers:
        figures.update(checker.figures())
    handoffs = sum(c.handoffs for c in fleet.checkers if isinstance(c, Ownership))
    violations: Sequence[Violation] = fleet.violations
    return Outcome(
        seed=fleet.plan.seed,
        profile=fleet.plan.profile,
        violations=tuple(violations),
        digest=fleet.history.digest,
        records=fleet.history.count,
        handoffs=handoffs,
        turns=turns,
        virtual_s=fleet.world.now,
        seen=dict(fleet.sometimes.seen),
        figures=figures,
        last=tuple(fleet.history.last) if violations else (),
    )
