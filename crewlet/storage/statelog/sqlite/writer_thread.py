"""The thread that runs the jobs of a copy's writer, one after the other.

Each write waits for one such job, and a `ThreadPoolExecutor` takes nearly twice the CPU to hand it
over and back, because it chains a future of its own to the loop's."""

import asyncio
import contextlib
import threading
from collections.abc import Callable
from concurrent.futures import Executor
from functools import partial
from queue import SimpleQueue
from typing import Any


class WriterThread(Executor):
    """An executor for `loop.run_in_executor` only: its futures belong to the running loop.

    It is an executor because a test's virtual loop stops its clock during that call, and would not
    for a bare thread. The process exits without waiting for this thread: SQLite rolls back a
    transaction that is cut off.
    """

    def __init__(self, name: str) -> None:
        self._jobs: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._thread = threading.Thread(target=self._work, name=name, daemon=True)
        self._stopped = False

    def submit(self, job: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Cancelling the future drops a job that has not started. A running one continues."""
        if self._stopped:
            raise RuntimeError(f"the thread {self._thread.name} is stopped")
        if self._thread.ident is None:
            self._thread.start()
        future = asyncio.get_running_loop().create_future()
        self._jobs.put(partial(_run, partial(job, *args, **kwargs), future))
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """End the thread after the jobs that it has. Never waits, because the loop calls it."""
        self._stopped = True
        self._jobs.put(None)

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
            del job  # else an idle thread keeps the last batch in memory


def _run(job: Callable[[], Any], future: asyncio.Future[Any]) -> None:
    if future.cancelled():
        return
    try:
        _report(future, future.set_result, job())
    except StopIteration:  # a future refuses this exception
        _report(future, future.set_exception, RuntimeError("a job raised StopIteration"))
    except BaseException as error:
        _report(future, future.set_exception, error)


def _report(future: asyncio.Future[Any], settle: Callable[[Any], None], outcome: Any) -> None:
    with contextlib.suppress(RuntimeError):  # the loop is closed, so no caller is waiting
        future.get_loop().call_soon_threadsafe(lambda: None if future.done() else settle(outcome))
