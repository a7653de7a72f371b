"""Three real nodes run 500 tasks of five steps, through kills, a freeze, moves and a drain."""

import asyncio
import random
import shutil
import signal
import sqlite3
from collections import defaultdict
from contextlib import closing
from pathlib import Path

import pytest

from tests.chaos import stepper
from tests.chaos.fleet import Fleet
from tests.chaos.processes import until
from tests.chaos.test_timed_tasks import Callers

pytestmark = [pytest.mark.long, pytest.mark.timeout(900), pytest.mark.certifies(3325, 3326, 3335)]

TASKS = 500
LEASE = "{ttl_s: 6, renew_s: 1, margin_s: 0.5}"


async def faults(fleet, ledger):
    def calls():
        return ledger.execute("SELECT count(*) FROM calls").fetchone()[0]

    async def busy_node(share):
        await until(lambda: calls() >= share * 5 * TASKS, 300, f"{share:.0%} of the steps")
        (process,) = ledger.execute("SELECT process FROM calls ORDER BY rowid DESC").fetchone()
        return next(node for node in fleet.nodes if node.lives[-1].incarnation == process)

    async def has_lost_its_seats(node):
        await until(lambda: node.name not in fleet.owners().values(), 120, "its seats have moved")

    for share in (0.05, 0.3, 0.55):
        node = await busy_node(share)
        await node.kill()
        await has_lost_its_seats(node)
        node.start()  # it is handed its share of the seats again
        await node.up(120)
    node = await busy_node(0.7)
    node.signal(signal.SIGSTOP)
    await has_lost_its_seats(node)
    node.signal(signal.SIGCONT)
    assert await (await busy_node(0.9)).stop(60) == 0


async def night(folder, ledger):
    async with Fleet(folder, seats=6, servers=3, lease=LEASE) as fleet:
        shutil.copy(Path(stepper.__file__), folder / "chaos_recorder.py")
        for node in fleet.nodes:
            node.configure(replicas=3, lease=LEASE, roles="seats, workers")
        await fleet.boot()
        callers = Callers(fleet, random.Random(1))
        tasks = [(fleet.seats[number % 6], f"order-{number}") for number in range(TASKS)]
        await asyncio.gather(
            faults(fleet, ledger), *(callers.call("send", seat, id, id=id) for seat, id in tasks)
        )
        for seat, id in tasks:
            while not (status := await callers.call("status", seat, id)).has_ended:
                await asyncio.sleep(0.5)
            assert status.answer == id
            assert sorted(step.name for step in status.steps) == sorted(stepper.NAMES)


def test_no_finished_step_runs_again_and_an_interrupted_one_has_its_old_key(tmp_path):
    with closing(sqlite3.connect(tmp_path / "ledger.db", timeout=60)) as ledger:
        ledger.executescript(stepper.TABLES)
        asyncio.run(night(tmp_path, ledger))
        calls, seen = defaultdict(list), defaultdict(list)
        for task, name, key, at in ledger.execute("SELECT task, name, key, at FROM calls"):
            calls[task, name].append((key, at))
        for task, name, value, at in ledger.execute("SELECT * FROM seen"):
            seen[task, name].append((value, at))
        (payments,) = ledger.execute("SELECT count(*) FROM payments").fetchone()
    assert payments == len(calls) == len(seen) == 5 * TASKS
    for step, made in calls.items():
        assert len({key for key, _ in made}) == 1, step
        assert len({value for value, _ in seen[step]}) == 1, step
        assert max(at for _, at in made) < min(at for _, at in seen[step]), step
    interrupted = sum(len(made) > 1 for made in calls.values())
    replayed = sum(len(values) > 1 for values in seen.values())
    print(f"{interrupted} steps were interrupted, and {replayed} were replayed")
    assert interrupted >= 2 and replayed >= 2
