"""The writer's thread: order, errors, cancellation and its end."""

import asyncio
import threading

import pytest
import uvloop

from actors.system.virtual import run_virtual
from crewlet.storage.statelog.sqlite.writer_thread import WriterThread


@pytest.fixture
def writer():
    writer = WriterThread("test-writer")
    yield writer
    writer.shutdown()


def on(writer, job, *args):
    return asyncio.get_running_loop().run_in_executor(writer, job, *args)


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_jobs_run_in_order_in_one_other_thread(writer, run):
    async def main():
        ran = []
        await asyncio.gather(*(on(writer, ran.append, n) for n in range(20)))
        assert ran == list(range(20))
        assert (await on(writer, threading.current_thread)).name == "test-writer"

    run(main())


@pytest.mark.parametrize(("error", "seen"), [(OSError, OSError), (StopIteration, RuntimeError)])
def test_an_error_reaches_the_caller_and_the_next_job_runs(writer, error, seen):
    def fail():
        raise error

    async def main():
        with pytest.raises(seen):
            await on(writer, fail)
        assert await on(writer, int, "7") == 7

    run_virtual(main)


def test_cancelling_drops_a_waiting_job_and_lets_a_running_one_end(writer):
    started, go, ran = threading.Event(), threading.Event(), []

    def slow():
        started.set()
        go.wait()
        ran.append("running")

    async def main():
        asyncio.get_running_loop().set_exception_handler(lambda _, about: ran.append(about))
        calls = [on(writer, slow), on(writer, ran.append, "waiting")]
        started.wait()
        for call in calls:
            call.cancel()
        go.set()
        await on(writer, ran.append, "next")

    asyncio.run(main())
    assert ran == ["running", "next"]


def test_a_stopped_thread_ends_after_its_jobs_and_refuses_more(writer):
    async def main():
        call = on(writer, threading.current_thread)
        writer.shutdown()
        with pytest.raises(RuntimeError, match="test-writer is stopped"):
            await on(writer, int)
        return await call

    thread = run_virtual(main)
    thread.join(60)
    assert not thread.is_alive()
