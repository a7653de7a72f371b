"""Finds the drills' faults, for the report of a violation that needs no decision."""

from actors.simulation.fault_plan import plan
from actors.simulation.timeline import Faults, format_lines
from crewlet.testing.simulated.campaign import Task, play_plan


def drill_faults(task: Task) -> list[str]:
    """The faults that a seed meets without any decision, up to its first violation."""
    plan_without_decisions = plan(task.seed, task.profile, faults_s=task.faults_s).only(())
    faults = Faults()
    play_plan(plan_without_decisions, task.faults_s, listen=faults.listen)
    return format_lines(faults.lines)
