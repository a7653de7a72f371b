"""`AsyncClient` on the socket of `crewlet up`, whose server syncs each write."""

from __future__ import annotations

import asyncio
import sys
from asyncio.subprocess import DEVNULL
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Final

from actors.admin import socket_path
from benchmarks.load import Call
from crewlet import AsyncClient

SEATS: Final = 60
START_S: Final = 120.0


@asynccontextmanager
async def requests(folder: Path, text: str) -> AsyncIterator[Call]:
    client = AsyncClient(folder / "data")
    numbers = count()

    async def call() -> None:
        number = next(numbers)
        await client.request(f"s{number % SEATS}", text, id=str(number))

    async with _node(folder):
        for _ in range(SEATS):  # until all seats are placed
            await call()
        yield call


@asynccontextmanager
async def _node(folder: Path) -> AsyncIterator[None]:
    roles = ", ".join(f"{{name: s{at}}}" for at in range(SEATS))
    file = folder / "company.yaml"
    file.write_text(f"{{name: Bench, handler: {{python: 'nothing:turn'}}, roles: [{roles}]}}")
    (folder / "nothing.py").write_text("async def turn(turn):\n    return None\n")
    data = folder / "data"
    command = (sys.executable, "-m", "crewlet", "up", file, "--data", data, "--port=0", "--quiet")
    node = await asyncio.create_subprocess_exec(*command, stdin=DEVNULL, stdout=DEVNULL)
    try:
        async with asyncio.timeout(START_S):
            while not socket_path(data).exists():
                if node.returncode is not None:
                    raise RuntimeError(f"the node ended with exit code {node.returncode}")
                await asyncio.sleep(0.1)
        yield
    finally:
        with suppress(ProcessLookupError):
            node.terminate()
        await node.wait()
