"""PathLocks gives a lock to its waiters in order, and skips timed-out and cancelled ones."""

import asyncio

from crewlet.storage.statelog.copy.path_locks import PathLocks
from crewlet.testing import run_virtual


def test_a_path_passes_over_writers_that_left_and_is_free_at_the_end():
    async def main():
        locks = PathLocks()
        assert locks.take("a") and locks.take("b") and not locks.take("a")
        late, gone, just_gone, patient = (
            asyncio.create_task(locks.wait("a", within_s)) for within_s in (1, 9, 9, 9)
        )
        assert await late is False
        gone.cancel()
        locks.release("a")
        just_gone.cancel()  # after it was given the path, and before it has noticed
        assert await patient and just_gone.cancelled() and not locks.take("a")
        locks.release("a")
        assert locks.take("a")

    run_virtual(main)
