"""Steps on simulated fleets, whose nodes crash, freeze and hand their seats over."""

import asyncio
from collections import Counter, defaultdict

import pytest
from hypothesis import given, settings

from crewlet.company import parse_company
from crewlet.testing import simulate, strategies
from crewlet.testing.simulation import play

COMPANY = parse_company("{name: Shop, roles: [{name: dev}, {name: ops}]}")
NAMES = ("find", "reserve", "pay", "ship", "mail")


class Ledger:
    """A step has finished once `step` has returned. `met` counts the cases that were tried."""

    def __init__(self, met):
        self.met = met
        self.keys = defaultdict(list)
        self.values = {}
        self.wrong = []

    async def work(self, turn):
        for event in turn.events:
            is_replay = False
            for name in NAMES:
                step = (turn.seat.handle, event.id, name)
                calls = len(self.keys[step])
                value = await turn.step(name, lambda key, s=step: self._call(s, key), event=event)
                if self.values.setdefault(step, value) != value:
                    self.wrong.append(f"{step} has returned two values")
                if len(self.keys[step]) == calls:
                    is_replay = True
                elif is_replay:
                    self.met["resumed after a finished step"] += 1
                    is_replay = False
                await asyncio.sleep(0.05)

    async def _call(self, step, key):
        if step in self.values:
            self.wrong.append(f"{step} has run again after it had finished")
        if (keys := self.keys[step]) and keys[0] != key:
            self.wrong.append(f"{step} has got another key")
        self.met["interrupted"] += bool(keys)
        keys.append(key)
        calls = len(keys)
        await asyncio.sleep(0.1)
        return calls

    def check(self, record):
        if record.kind == "over" and len({keys[0] for keys in self.keys.values() if keys}) < sum(
            map(bool, self.keys.values())
        ):
            return "two steps have one key"
        return self.wrong[0] if self.wrong else None


@pytest.mark.slow
@pytest.mark.certifies(3325, 3326, 3341)
def test_simulate_crashes_between_and_inside_steps_and_no_finished_one_runs_again():
    met = Counter()

    def make():
        ledger = Ledger(met)
        return ledger.work, {"steps": ledger.check}

    simulate(COMPANY, make=make, seeds=range(12), minutes=2)
    assert met["interrupted"] >= 5 and met["resumed after a finished step"] >= 5, met


@pytest.mark.slow
@pytest.mark.certifies(3325, 3326, 3335)
@settings(max_examples=25, deadline=None)
@given(strategies.plans())
def test_no_plan_of_faults_and_hand_offs_repeats_a_finished_step(plan):
    ledger = Ledger(Counter())
    assert play(plan, COMPANY, ledger.work, invariants={"steps": ledger.check}).violations == ()
