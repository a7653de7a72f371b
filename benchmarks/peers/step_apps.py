"""A task of many steps that do nothing, on a node in the callers' process and on DBOS.

`python -m benchmarks.peers.step_apps SUBJECT SECONDS` is one subject's process. It prints the steps
a second of each case as JSON. Both servers sync each write.
"""

import asyncio
import json
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, Final

from benchmarks.load import saturate
from crewlet import Node, Turn
from crewlet.company import parse_company

MANY: Final = 16
CASES: Final = tuple((steps, callers) for callers in (1, MANY) for steps in (1, 10, 200))
COMPANY: Final = f"{{name: Bench, roles: [{{name: dev, max_concurrent: {MANY}}}]}}"

type Task = Callable[[int], Awaitable[object]]
"""Runs one task with so many steps, and returns when its result is stored."""


def receipt(key: object) -> dict[str, Any]:
    return {"id": "re_3MtwBwLkdIwHu7ix", "cents": 1250, "status": "succeeded"}


async def work(turn: Turn) -> None:
    for number in range(int(turn.text)):
        await turn.step(f"step {number}", receipt)


def work_in_thread(turn: Turn) -> None:
    for number in range(int(turn.text)):
        turn.step_blocking(f"step {number}", receipt)


@asynccontextmanager
async def on_node(folder: Path, *, is_async: bool) -> AsyncIterator[Task]:
    """Each task has an id, as each workflow of DBOS has. Each caller has a conversation, because
    a seat runs the tasks that have none one at a time."""
    ids = map(str, count())
    free = [f"customer-{number}" for number in range(MANY)]
    handler = work if is_async else work_in_thread
    async with Node(parse_company(COMPANY), turn=handler, data=folder, web=False) as node:

        async def task(steps: int) -> None:
            conversation = free.pop()
            await node.request("dev", str(steps), id=next(ids), conversation=conversation)
            free.append(conversation)

        yield task


@asynccontextmanager
async def on_dbos(folder: Path, *, is_async: bool) -> AsyncIterator[Task]:
    """Workflows are called directly, because a queue of DBOS would add its polling interval."""
    from benchmarks.peers import dbos_app, dbos_steps

    run_in = partial(asyncio.get_running_loop().run_in_executor, ThreadPoolExecutor(MANY))
    async with dbos_app.on_postgres(folder, ""):
        yield dbos_steps.work if is_async else partial(run_in, dbos_steps.work_in_thread)


SUBJECTS: Final = {
    "crewlet, async": partial(on_node, is_async=True),
    "crewlet, threads": partial(on_node, is_async=False),
    "dbos, async": partial(on_dbos, is_async=True),
    "dbos, threads": partial(on_dbos, is_async=False),
}


async def rates(subject: str, span_s: float) -> list[float]:
    found = []
    with tempfile.TemporaryDirectory() as folder:
        async with SUBJECTS[subject](Path(folder)) as task:
            await saturate(partial(task, 2), MANY, span_s / 2)
            for steps, callers in CASES:
                tasks, took_s = await saturate(partial(task, steps), callers, span_s)
                found.append(tasks * steps / took_s)
    return found


if __name__ == "__main__":
    print(json.dumps(asyncio.run(rates(sys.argv[1], float(sys.argv[2])))))
