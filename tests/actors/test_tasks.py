"""The shared back-off and the set of background tasks."""

import asyncio
from itertools import islice

import pytest

from actors.machines.retry_policy import Backoff, backoff_s
from actors.tasks import Tasks, cancel_and_wait


def test_the_waits_double_up_to_the_longest_and_stay_there():
    backoff = Backoff(0.5, 3)
    waits = list(islice(backoff.waits(), 2000))
    assert waits[:5] == [0.5, 1, 2, 3, 3]
    assert waits == [backoff_s(failures, backoff) for failures in range(1, 2001)]


@pytest.mark.real
def test_ended_tasks_are_dropped_and_stop_waits_for_the_cleanup_of_the_rest():
    ended = []

    async def work(name, seconds):
        try:
            await asyncio.sleep(seconds)
        finally:
            await asyncio.sleep(0)
            ended.append(name)

    async def play():
        tasks = Tasks()
        slow, quick = tasks.start(work("slow", 3600)), tasks.start(work("quick", 0))
        assert list(tasks) == [slow, quick]
        await quick
        await tasks.stop(0.01)
        assert slow.cancelled() and not quick.cancelled() and not tasks
        await cancel_and_wait(None, slow, quick)

    asyncio.run(play())
    assert sorted(ended) == ["quick", "slow"]
