"""Each check of the drills reports a fleet that violates it."""

import asyncio
from typing import Any

import pytest

from actors.simulation.drills import Drills
from actors.simulation.fault_plan import Plan, plan
from actors.simulation.fleet import Fleet
from actors.simulation.host import Host
from actors.simulation.run import run
from crewlet.broker.memory.server import MemoryServer
from crewlet.testing.simulated.campaign import rules_of
from crewlet.testing.simulated.environment import MemoryEnvironment
from crewlet.testing.simulated.quiet import quiet

QUIET: Plan = plan(1).only(())
"""A plan without faults."""

SOME_S = 3.0


def first(site: type[MemoryEnvironment] = MemoryEnvironment) -> tuple[str, str]:
    """The first violation and its text."""
    with quiet():
        outcome = run(QUIET, site, rules=rules_of(QUIET), faults_s=SOME_S)
    broken = next(iter(outcome.violations), None)
    return ("", "") if broken is None else (broken.invariant, broken.text)


class Asleep(MemoryEnvironment):
    """Its processes never claim a seat."""

    async def program(self, host: Host) -> None:
        await asyncio.get_running_loop().create_future()


class Hoarding(MemoryEnvironment):
    """Every seat keeps one message for ever."""

    def left(self, seat: str) -> list[int]:
        return [9] if self.temper.calm else []


async def nothing(drills: Drills) -> None:
    """Replaces a drill."""


def test_a_healthy_fleet_passes_the_drills():
    assert first() == ("", "")


def test_a_fleet_that_never_takes_its_seats():
    invariant, text = first(Asleep)
    assert invariant == "L4" and text.startswith("no node holds ['s0'")


def test_mail_that_waits_a_minute_after_the_last_fault():
    text = "s0: 1 messages wait, 9 the first, 60 s after the last fault"
    assert first(Hoarding) == ("L4", text)


@pytest.mark.parametrize(
    ("skipped", "text"),
    [((), "no holder in the calm"), (("_lift",), "no holder after the last")],
)
def test_a_seat_without_a_holder_fails_a_drill(
    skipped: tuple[str, ...], text: str, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(Fleet, "holder", lambda fleet, seat: None)
    for name in skipped:
        monkeypatch.setattr(Drills, name, nothing)
    invariant, said = first()
    assert invariant == "L4" and text in said


def test_a_delete_with_a_wrong_result_fails_a_drill(monkeypatch: pytest.MonkeyPatch):
    delete = MemoryServer.delete

    def says_yes(broker: MemoryServer, mailbox: Any) -> bool:
        delete(broker, mailbox)
        return True

    monkeypatch.setattr(MemoryServer, "delete", says_yes)
    assert first() == ("S20", "delete does not report whether the mailbox existed")
