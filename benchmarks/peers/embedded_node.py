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


def open_node(folder: Path) -> Node:
    roles = ", ".join(f"{{name: s{at}}}" for at in range(SEATS))
    company = parse_company(f"{{name: Bench, roles: [{roles}]}}")
    return Node(company, turn=nothing, data=folder, web=False)


async def placed(node: Node, text: str, *, named: bool) -> Call:
    """Return the call of the load, once each seat has answered it."""
    numbers = count()

    async def call() -> None:
        number = next(numbers)
        await node.request(f"s{number % SEATS}", text, id=str(number) if named else None)

    for _ in range(SEATS):
        await call()
    return call


@asynccontextmanager
async def requests(folder: Path, text: str, *, named: bool = False) -> AsyncIterator[Call]:
    async with open_node(folder) as node:
        yield await placed(node, text, named=named)


named_requests = partial(requests, named=True)
