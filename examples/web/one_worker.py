"""A node inside a FastAPI application: `uvicorn one_worker:app`."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI

from crewlet import Node, Turn
from crewlet.company import parse_company


async def shout(turn: Turn) -> str:
    return turn.text.upper()


node = Node(parse_company("{name: Acme, roles: [{name: dev}]}"), turn=shout, web=False)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with node:
        yield


app = FastAPI(lifespan=lifespan)


@app.put("/tasks/{id}")
async def task(id: str, text: str) -> str:
    return await node.request("dev", text, id=id)
