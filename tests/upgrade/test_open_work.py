"""The unfinished work of 0.9.1 loses its ages in the migration."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from crewlet.broker.coordination.archive import TRANSCRIPTS
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import TTL
from crewlet.broker.jetstream.rewind import STREAM
from crewlet.node.tasks.sweep import sweep
from tests.upgrade.open_work_program import Desk
from tests.upgrade.samples import open_work
from tests.weeks.clock import SteppedClock

pytestmark = [pytest.mark.real, pytest.mark.timeout(400), pytest.mark.certifies(2700)]

STATES = {
    "desk": {"dead": "failed", "lost dead": "failed", "old": "unknown"},
    "shelf": {"waits": "waiting", "lost waits": "waiting", "cancelled": "failed", "worked": "done"},
    "early": {"a": "running"},
    "late": {"a": "running"},
}


async def expire_all(broker):
    """Remove each value that the server would remove some day."""
    api = broker._api
    assert (await api.call(f"STREAM.INFO.{names.DLQ}"))["config"]["max_age"] == 0
    await broker.store.erase(TRANSCRIPTS, "", 2**40)
    question = {"seq": 1, "next_by_subj": ">"}
    while one := await api.message(STREAM, question):
        question["seq"] = one.sequence + 1
        if TTL in one.headers:
            await api.call(
                f"STREAM.PURGE.{STREAM}", {"filter": one.subject, "seq": question["seq"]}
            )


async def states(node):
    return {
        seat: {id: (await node.status(seat, id)).state for id in ids}
        for seat, ids in STATES.items()
    }


def test_each_open_task_turn_and_dead_letter_is_there_a_hundred_days_later(tmp_path):
    data = open_work.write(tmp_path, None)

    async def main():
        async with Desk(data=data).node as node:
            assert await states(node) == STATES
            assert (await node.status("desk", "done")).answer == "DONE"
            assert {one.id for one in await node.delayed()} == {"delayed", "lost delayed"}
            await expire_all(node.broker)
        clock = SteppedClock(datetime.now(UTC) + timedelta(days=100))
        desk = Desk(is_mended=True, data=data, clock=clock)
        async with desk.node as node:
            await sweep(node.parts._task_host())
            assert await states(node) == STATES
            assert (await node.status("desk", "done")).state == "unknown"
            assert (await node.cancel("shelf", "lost waits")).reason == "cancelled"
            (first,) = await node.tasks("desk", "failed", limit=1)
            (second,) = await node.tasks("desk", "failed", after=first.id)
            assert (first.id, second.id) == ("dead", "lost dead")
            await node.pauses.resume("shelf", "ada")
            for id in ("dead", "lost dead"):
                assert (await node.retry("desk", id)).note == ""
            for id in ("dead", "lost dead", "delayed", "lost delayed"):
                assert (await desk.reaches("desk", id, "done")).answer == id.upper()
            for seat in ("early", "late"):
                await node.runs.completed(seat, "job", "built")
                assert (await desk.reaches(seat, "a", "done")).answer == "resumed"
            await node.request("shelf", "last", id="last")
        ran = ["dead", "lost dead", "delayed", "lost delayed", "a", "a", "waits", "last"]
        assert (sorted(desk.turns.elements()), desk.charges) == (sorted(ran), 0)

    asyncio.run(main())
