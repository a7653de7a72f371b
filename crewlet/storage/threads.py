"""Runs a store's job in a pool of threads."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor


async def run_in[T](pool: Executor | None, job: Callable[[], T]) -> T:
    """Run the job in the pool, or here if there is none."""
    # Python shuts its pools down before `atexit`, from which a host may stop its node.
    is_shut_down = isinstance(pool, ThreadPoolExecutor) and not threading.main_thread().is_alive()
    if pool is None or is_shut_down:
        return job()
    return await asyncio.get_running_loop().run_in_executor(pool, job)
