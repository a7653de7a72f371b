"""Three real nodes keep the promises of cancelled, delayed and expiring tasks through a kill and
a drain. Starts are counted in the handler's files, and results in the broker's log."""

import asyncio
import random
import time
from collections import Counter, defaultdict
from contextlib import suppress

import pytest
from msgspec import Struct

from crewlet import AsyncClient
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.errors import CrewletError
from crewlet.events.ids import named_id
from tests.chaos.checks import ledger_key
from tests.chaos.fleet import STEADY, Fleet
from tests.chaos.processes import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900), pytest.mark.certifies(2182)]

TASKS = 1000
FIRST = 700
"""These tasks are sent from the start, and the others from just before the drain."""

PER_S = 17
CALLERS = 16

STALL_S = 5.0
"""A busy machine may stall a node this long between its look at the clock and the handler."""


class Job(Struct):
    """A task, and what its caller saw. `sent`, `stored` and `cancelled` are wall-clock times."""

    id: str
    seat: str
    send_in_s: float
    ms: int
    delay_s: float
    expires_s: float | None
    cancel_in_s: float | None
    sent: float = 0.0
    stored: float = 0.0
    cancelled: float = 0.0
    on_cancel: object = None
    end: object = None


def draw(chance, number, seats):
    return Job(
        id=f"job-{number}",
        seat=chance.choice(seats),
        send_in_s=number % FIRST / PER_S,
        ms=chance.randrange(500, 2500) if chance.random() < 0.12 else chance.randrange(30),
        delay_s=chance.uniform(0.1, 20.0) if chance.random() < 0.6 else 0.0,
        expires_s=chance.choice((0.3, 2.0, 8.0)) if chance.random() < 0.25 else None,
        cancel_in_s=chance.choice((0.0, 0.3, 2.0, 8.0)) if chance.random() < 0.4 else None,
    )


def result(status):
    return status.state, status.outcome, status.answer, status.reason


class Callers:
    """Each call goes to a random node, and is repeated until one answers."""

    def __init__(self, fleet, chance):
        self._clients = [AsyncClient(node.data) for node in fleet.nodes]
        self._nodes = fleet.nodes
        self._chance = chance
        self._places = asyncio.Semaphore(CALLERS)

    async def call(self, name, *args, **named):
        while True:
            at = self._chance.randrange(len(self._nodes))
            if self._nodes[at].running:
                with suppress(CrewletError):
                    async with self._places:
                        return await getattr(self._clients[at], name)(*args, within_s=3, **named)
            await asyncio.sleep(0.1)

    async def play(self, job):
        await asyncio.sleep(job.send_in_s)
        job.sent = time.time()
        timed = {"delay_s": job.delay_s, "expires_s": job.expires_s}
        await self.call("send", job.seat, f"{job.id} {job.ms}", id=job.id, **timed)
        job.stored = time.time()
        if job.cancel_in_s is not None:
            await asyncio.sleep(job.cancel_in_s)
            job.on_cancel = await self.call("cancel", job.seat, job.id)
            job.cancelled = time.time()

    async def wait(self, job):
        while (status := await self.call("status", job.seat, job.id)).outcome == "":
            assert status.state != "unknown", job
            await asyncio.sleep(1.0)
        job.end = status


async def holder_of(fleet, resource):
    return fleet.node((await BucketLeases(fleet.broker.store).read(resource)).node)


async def kill(fleet, jobs):
    """Kill the node that runs the timers, and start it again. Return its process and its seats."""
    await until(lambda: jobs[FIRST // 4].stored, 300, "some tasks are sent")
    victim = await holder_of(fleet, "worker:scheduler")
    await until(lambda: is_in_a_turn(victim), 60, "the node runs a turn")
    seats = {seat for seat, owner in fleet.owners().items() if owner == victim.name}
    await victim.kill()
    await until(lambda: victim.name not in fleet.owners().values(), 120, "its seats have moved")
    victim.start()
    await victim.up(120)
    return victim.lives[0].incarnation, seats


async def drain(fleet, jobs):
    """Drain the node that runs the timers now."""
    await until(lambda: jobs[FIRST + 100].stored, 300, "further tasks are sent")
    leaving = await holder_of(fleet, "worker:scheduler")
    assert await leaving.stop(60) == 0


def is_in_a_turn(node):
    last = {line["seat"]: line for line in node.lines()}.values()
    return any(one["kind"] == "start" and time.time() > one["wall"] + 0.1 for one in last)


def judge(job, lines, writes, killed, was_hit):
    starts = [line for line in lines if line["kind"] == "start"]
    assert writes == 1, "one result"
    if job.on_cancel is not None and job.on_cancel.outcome:
        assert result(job.on_cancel) == result(job.end), "one result"
    assert all(line["wall"] >= job.sent + job.delay_s for line in starts), "not early"
    assert len([line for line in starts if line["incarnation"] != killed]) <= 1, "once"
    if job.on_cancel is not None and job.on_cancel.state != "running":
        assert all(line["wall"] < job.cancelled for line in starts), "no start after a cancel"
    if starts and job.expires_s is not None and not was_hit:
        assert starts[0]["wall"] <= job.stored + job.delay_s + job.expires_s + STALL_S, "expiry"
    if job.end.state == "done":
        assert job.end.answer == "done" and any(line["kind"] == "end" for line in lines)
        return "done after a delay" if job.delay_s else "done"
    assert job.end.outcome == "stopped"
    if job.end.reason.startswith("expired"):
        assert job.expires_s is not None and not starts
        return "expired"
    assert job.on_cancel is not None and job.end.reason.startswith("cancelled")
    # The handler has no checkpoint, so only a turn that the kill has cut ends by its cancel.
    return "cancelled after a cut turn" if starts else "cancelled before its start"


async def night(folder, seed):
    chance = random.Random(seed)
    async with Fleet(folder, seats=9, servers=3, lease=STEADY) as fleet:
        for node in fleet.nodes:
            node.configure(replicas=3, lease=STEADY, roles="seats, workers")
        await fleet.boot()
        jobs = [draw(chance, number, fleet.seats) for number in range(TASKS)]
        callers = Callers(fleet, chance)
        kill_done, *_ = await asyncio.gather(kill(fleet, jobs), *map(callers.play, jobs[:FIRST]))
        await asyncio.gather(drain(fleet, jobs), *map(callers.play, jobs[FIRST:]))
        killed, hit = kill_done
        await asyncio.gather(*map(callers.wait, jobs))
        assert await fleet.undeleted(60) == {}
        keys = {job.id: ledger_key(job.seat, named_id(job.seat, job.id)) for job in jobs}
        wanted = set(keys.values())
        await until(lambda: wanted <= {one.key for one in fleet.recorded.completed}, 60, "results")
        writes = Counter(one.key for one in fleet.recorded.completed)
        lines = defaultdict(list)
        for line in sorted((x for n in fleet.nodes for x in n.lines()), key=lambda x: x["wall"]):
            for key in line["keys"]:
                lines[key].append(line)
        ends = Counter()
        for job in jobs:
            was_hit = job.seat in hit
            try:
                ends[judge(job, lines[job.id], writes[keys[job.id]], killed, was_hit)] += 1
                assert result(await callers.call("status", job.seat, job.id)) == result(job.end)
            except AssertionError as error:
                error.add_note(f"{job}\n{lines[job.id]}")
                raise
        return ends


def test_1000_timed_and_cancelled_tasks_go_through_a_kill_and_a_drain(tmp_path):
    ends = asyncio.run(night(tmp_path, seed=1))
    print(dict(ends))
    assert ends.total() == TASKS
    for end in ("done", "done after a delay", "expired", "cancelled before its start"):
        assert ends[end] >= 10, ends
