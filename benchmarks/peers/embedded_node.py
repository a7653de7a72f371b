"""A node in the callers' own process, as DBOS is. Its server syncs each write."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from benchmarks.load import Call
from crewlet import Node, Turn
from crewlet.company import parse_company

SEATS: Final = 60


async def nothing(turn: Turn) -> None:
    return None


@asynccontextmanager
async def requests(folder: Path, text: str, *, named: bool = False) -> AsyncIterator[Call]:
    roles = ", ".join(f"{{name: s{at}}}" for at in range(SEATS))
    company = parse_company(f"{{name: Bench, roles: [{roles}]}}")
    numbers = count()
    async with Node(company, turn=nothing, data=folder, web=False) as node:

        async def call() -> None:
            number = next(numbers)
            await node.request(f"s{number % SEATS}", text, id=str(number) if named else None)

        for _ in range(SEATS):  # until all seats are placed
            await call()
        yield call


named_requests = partial(requests, named=True)
