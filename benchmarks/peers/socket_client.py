"""The clients on the socket of `crewlet up`, whose server syncs each write."""

import asyncio
import os
import sys
from asyncio.subprocess import DEVNULL
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

import psutil

from actors.admin import socket_path
from benchmarks.load import Call
from crewlet import AsyncClient, Client

SEATS: Final = 60
THREADS: Final = 64
"""More than the callers of any load."""

START_S: Final = 120.0
CREWLET: Final = (sys.executable, "-m", "crewlet")
HANDLER: Final = "{python: 'nothing:turn'}"


@asynccontextmanager
async def requests(folder: Path, text: str) -> AsyncIterator[Call]:
    write_company(folder)
    async with open_node(folder):
        yield await _placed(AsyncClient(folder / "data").request, text)


@asynccontextmanager
async def threads(folder: Path, text: str) -> AsyncIterator[Call]:
    """The load's event loop hands each call to a thread, which is part of the measured cost."""
    write_company(folder)
    client = Client(folder / "data")
    loop = asyncio.get_running_loop()

    def request(handle: str, text: str, *, id: str) -> Awaitable[str]:
        return loop.run_in_executor(pool, partial(client.request, handle, text, id=id))

    with ThreadPoolExecutor(THREADS) as pool:
        async with open_node(folder):
            yield await _placed(request, text)


@asynccontextmanager
async def after_init(folder: Path, text: str) -> AsyncIterator[Call]:
    """The seats join the company that `init` writes, with its agents, tracker, budget and people.

    The agents get no work, so their model is a port that nothing may call."""
    calls: list[asyncio.StreamWriter] = []
    model = await asyncio.start_server(lambda _, one: calls.append(one), "127.0.0.1", 0)
    async with model:
        url = f"http://127.0.0.1:{model.sockets[0].getsockname()[1]}/v1"
        options = ("--handler=agent", "--provider=openai", "--model=none", f"--base-url={url}")
        command = (*CREWLET, "init", folder, "--yes", "--person=Ada", "--repo=none", *options)
        init = await asyncio.create_subprocess_exec(*command, stdin=DEVNULL, stdout=DEVNULL)
        if await init.wait():
            raise RuntimeError(f"`crewlet init` ended with exit code {init.returncode}")
        with (folder / "company.yaml").open("a") as file:  # it ends with its roles
            file.writelines(f"  - {{name: s{at}, handler: {HANDLER}}}\n" for at in range(SEATS))
        async with open_node(folder):
            yield await _placed(AsyncClient(folder / "data").request, text)
    if calls:
        raise RuntimeError("a model was called, so the node did more than the measured turns")


async def _placed(request: Callable[..., Awaitable[str]], text: str) -> Call:
    """Return the call of the load, once each seat has answered it."""
    numbers = count()

    async def call() -> None:
        number = next(numbers)
        await request(f"s{number % SEATS}", text, id=str(number))

    for _ in range(SEATS):
        await call()
    return call


def write_company(folder: Path) -> None:
    roles = ", ".join(f"{{name: s{at}}}" for at in range(SEATS))
    (folder / "company.yaml").write_text(f"{{name: Bench, handler: {HANDLER}, roles: [{roles}]}}")


@asynccontextmanager
async def open_node(folder: Path) -> AsyncIterator[psutil.Process]:
    """Run the folder's `company.yaml` on its subfolder `data`."""
    (folder / "nothing.py").write_text("async def turn(turn):\n    return None\n")
    data = folder / "data"
    command = (*CREWLET, "up", folder / "company.yaml", "--data", data, "--port=0", "--quiet")
    env = os.environ | {"OPENAI_API_KEY": "not a key"}
    node = await asyncio.create_subprocess_exec(*command, stdin=DEVNULL, stdout=DEVNULL, env=env)
    try:
        async with asyncio.timeout(START_S):
            while not socket_path(data).exists():
                if node.returncode is not None:
                    raise RuntimeError(f"the node ended with exit code {node.returncode}")
                await asyncio.sleep(0.1)
        yield psutil.Process(node.pid)
    finally:
        with suppress(ProcessLookupError):
            node.terminate()
        await node.wait()
