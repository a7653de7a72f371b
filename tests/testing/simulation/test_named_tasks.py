"""Callers repeat their calls to a simulated fleet: each id is one task with one answer."""

import asyncio
import re
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from actors.system import LoopClock
from crewlet.broker.queue import Publisher
from crewlet.company import parse_company
from crewlet.events import decode, ids
from crewlet.node.tasks.answers import Answers
from crewlet.node.tasks.send import store_task
from crewlet.node.timer_rows import TimerRows
from crewlet.testing import simulation
from crewlet.testing.simulated import player
from crewlet.testing.simulated.company import CompanySite
from crewlet.turns.ledger.store import Ledger

pytestmark = [pytest.mark.slow, pytest.mark.certifies(1430)]

COMPANY = "{name: Shop, roles: [{name: a}, {name: b}, {name: c}]}"
INVARIANT = "one task, one answer"
PAUSES_S = (1, 125)
"""Before each repeat. The second comes after the broker has forgotten the id."""


class RepeatingSite(CompanySite):
    """Sends the workload as named tasks, with the code of `Node.request`."""

    late_answers = 0

    async def prepare(self):
        await super().prepare()
        clock = LoopClock(self.fleet.world)
        queue = Publisher(self._outside, node_id="host", clock=clock)
        self.core = SimpleNamespace(
            broker=self._outside,
            queue=queue,
            clock=clock,
            node_id="host",
            trouble=lambda: None,
            sending=nullcontext(),
            timers=TimerRows(self._outside.store),
        )
        self.answers = Answers(self.core, Ledger(self._outside.store), lambda handle: None)
        self.callers = []
        self.completed = set()
        self.first_answers = {}
        self.fleet.history.hear(lambda record: self.completed.add(record.msg), ("complete_ok",))

    async def publish(self, posting):
        receipt = await self.send(posting)
        self.callers.append(asyncio.create_task(self.repeat(posting, receipt.position)))
        return receipt.position, receipt.duplicate

    async def send(self, posting):
        return (await store_task(self.core, posting.seat, decode(self.body(posting)), 600)).receipt

    async def repeat(self, posting, position):
        id = posting.msg
        for pause_s in PAUSES_S:
            await asyncio.sleep(pause_s)
            if (await self.send(posting)).position != position:
                self.fleet.fail(INVARIANT, f"{id} was stored twice")
            was_completed = id in self.completed
            with self.answers.waiter(id) as waiter:
                *_, last = [row async for row in self.answers.follow(waiter, 60)]
            if last.answer is None and was_completed:
                self.fleet.fail(INVARIANT, f"{id} was completed, and has no answer")
            if last.answer and self.first_answers.setdefault(id, last.answer) != last.answer:
                self.fleet.fail(INVARIANT, f"{id} has two answers")
        RepeatingSite.late_answers += bool(last.answer)


def test_each_id_is_one_task_with_one_answer_under_faults(monkeypatch):
    async def differently_each_time(turn):
        return await asyncio.sleep(0.2, turn.turn_id)

    monkeypatch.setattr(ids, "_NAMED", re.compile(r"m-\d+"))  # the workload's ids
    monkeypatch.setattr("crewlet.node.tasks.answers.EVENTS_PER_READ", 1)  # as in a busy company
    monkeypatch.setattr(player, "CompanySite", RepeatingSite)
    company = parse_company(COMPANY)
    simulation.simulate(company, differently_each_time, seeds=range(3), minutes=2, shrinking=False)
    assert RepeatingSite.late_answers > 50
