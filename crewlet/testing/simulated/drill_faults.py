"""Finds the drills' faults, for the report of a violation that needs no decision."""

from __future__ import annotations

from actors.simulation.fault_plan import plan
from actors.simulation.fleet import Fleet
from actors.simulation.run import run
from actors.simulation.timeline import Faults, format_lines
from crewlet.testing.simulated.campaign import Task, rules_of
from crewlet.testing.simulated.environment import MemoryEnvironment
from crewlet.testing.simulated.quiet import quiet


def drill_faults(task: Task) -> list[str]:
    """The faults that a seed meets without any decision, up to its first violation."""
    bare = plan(task.seed, task.profile, faults_s=task.faults_s).only(())
    faults = Faults()

    def site(fleet: Fleet) -> MemoryEnvironment:
        faults.listen(fleet.history)
        return MemoryEnvironment(fleet)

    with quiet():
        run(bare, site, rules=rules_of(bare), faults_s=task.faults_s)
    return format_lines(faults.lines)
