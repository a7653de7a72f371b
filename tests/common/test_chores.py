"""How a chore is paced, survives errors and stops."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import pairwise

import pytest
from structlog.testing import capture_logs

from actors.ports import Unavailable
from actors.system import LoopClock, run_virtual
from crewlet.common import redaction
from crewlet.common.chores import Chore, Chores, try_each
from crewlet.errors import StoreUnavailable


class Rounds:
    """Notes when each round begins, and raises `error` if there is one."""

    def __init__(self, error=None):
        self.error = error
        self.times = []

    async def __call__(self):
        self.times.append(asyncio.get_running_loop().time())
        if self.error is not None:
            raise self.error

    @property
    def waits(self):
        return [round(later - earlier, 3) for earlier, later in pairwise(self.times)]


@asynccontextmanager
async def running(chore):
    chores = Chores(LoopClock(asyncio.get_running_loop()))
    async with AsyncExitStack() as owner:
        chores.start(chore, owner)
        yield chores
    assert chores.running() == []


@pytest.mark.certifies(3250)
@pytest.mark.parametrize(
    ("error", "every_s", "waits"),
    [
        (None, 10, [10] * 5),
        (KeyError("x"), 10, [10, 20, 40, 60, 60]),
        (asyncio.CancelledError(), 10, [10, 20, 40, 60, 60]),
        (KeyError("x"), None, [1, 2, 4, 8, 16]),
        (KeyError("x"), 3600, [60] * 5),
        (StoreUnavailable("x"), 10, [10] * 5),
    ],
)
def test_the_next_round_follows_any_error(error, every_s, waits):
    async def main():
        rounds = Rounds(error)
        async with running(Chore("sweep", rounds, every_s)):
            await asyncio.sleep(400)
        assert rounds.waits[:5] == waits

    run_virtual(main)


@pytest.mark.certifies(3251)
@pytest.mark.parametrize(("error", "after_s"), [(KeyError("x"), 30), (OSError("x"), 300)])
def test_a_chore_counts_as_failing_until_its_next_success(error, after_s):
    async def main():
        rounds = Rounds(error)
        async with running(Chore("sweep", rounds, 10)) as chores:
            await asyncio.sleep(after_s - 1)
            assert chores.failing() == []
            await asyncio.sleep(2)
            assert [one.chore for one in chores.failing()] == ["sweep"]
            rounds.error = None
            await asyncio.sleep(60)
            assert chores.failing() == []

    run_virtual(main)


def test_an_endless_round_ends_the_failure_by_lasting():
    async def main():
        errors = [KeyError("x")] * 3

        async def follow():
            if errors:
                raise ExceptionGroup("of a task group", [errors.pop()])
            await asyncio.Event().wait()

        async with running(Chore("watch", follow, 1, runs_until_cancelled=True)) as chores:
            await asyncio.sleep(30)
            assert [one.error for one in chores.failing()] == ["KeyError: 'x'"]
            await asyncio.sleep(60)
            assert chores.failing() == []

    run_virtual(main)


def test_a_failure_shows_no_secret():
    async def main():
        redaction.register(["s3cret-of-a-chore"])
        rounds = Rounds(ValueError("token s3cret-of-a-chore"))
        async with running(Chore("poll", rounds, 1)) as chores:
            await asyncio.sleep(10)
            assert "s3cret" not in chores.failing()[0].error

    run_virtual(main)


def test_wakes_of_one_burst_begin_one_round():
    async def main():
        rounds = Rounds()
        chore = Chore("announce", rounds, None, linger_s=2)
        async with running(chore):
            for _ in range(3):
                await asyncio.sleep(0.5)
                chore.wake.set()
            await asyncio.sleep(100)
        assert rounds.waits == [2.5]

    run_virtual(main)


def test_a_round_that_wakes_itself_and_fails_does_not_spin():
    async def main():
        rounds = Rounds(KeyError("x"))

        async def wake_and_fail():
            chore.wake.set()
            await rounds()

        chore = Chore("spin", wake_and_fail, None)
        async with running(chore):
            await asyncio.sleep(3.5)
        assert rounds.waits == [1, 1, 1]

    run_virtual(main)


def test_a_chore_stops_although_its_round_turns_the_cancellation_into_an_error():
    async def main():
        async def clean_up_badly():
            try:
                await asyncio.Event().wait()
            finally:
                raise OSError("cannot close")

        async with running(Chore("close", clean_up_badly, 1)) as chores:
            await asyncio.sleep(1)
            assert len(chores.running()) == 1

    run_virtual(main)


def test_one_bad_item_does_not_keep_the_others_waiting():
    steps = [Rounds(KeyError("first")), Rounds(OSError("second")), Rounds()]
    with pytest.raises(KeyError, match="first"):
        run_virtual(lambda: try_each(steps))
    assert [len(step.times) for step in steps] == [1, 1, 1]


def test_a_chore_warns_of_a_silent_broker_once_that_is_no_election():
    error = Unavailable("no answer")
    error.is_brief = True

    async def main():
        with capture_logs() as logs:
            async with running(Chore("sweep", Rounds(error), 10)):
                await asyncio.sleep(25)
                assert logs == []
                error.is_brief = False
                await asyncio.sleep(25)
                assert [one["log_level"] for one in logs] == ["warning"]

    run_virtual(main)
