"""A node inside a FastAPI application: `uvicorn one_worker:app`."""

import asyncio
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI

from crewlet import Node, Turn
from crewlet.company import parse_company


async def shout(turn: Turn) -> str:
    return turn.text.upper()


company = parse_company("{name: Shout, roles: [{name: dev}]}")
node = Node(company, turn=shout, data="shout", web=False)


async def end_with_the_node() -> None:
    await node.stopping.wait()  # as after `crewlet drain`
    try:
        await node.stop()  # ends the waiting calls, for which the server would wait
    finally:
        signal.raise_signal(signal.SIGTERM)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with node:
        watch = asyncio.create_task(end_with_the_node())
        try:
            yield
        finally:
            watch.cancel()


app = FastAPI(lifespan=lifespan)


@app.put("/tasks/{id}")
async def task(id: str, text: str) -> str:
    return await node.request("dev", text, id=id, outsider=True)
