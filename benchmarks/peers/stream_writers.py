"""The writing side of `streams`: `python -m benchmarks.peers.stream_writers SUBJECT LOAD`.

It starts the subject's servers and one task for each stream, and prints the address for the
readers. Each stream writes READY, and its chunks from the time that standard input then gives.
"""

import asyncio
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from benchmarks.cluster import open_servers
from crewlet import Node, NodeSettings, Turn, logs
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeIdentity, parse_company

OWNER: Final = "crewlet, reader on the owner"
OTHER: Final = "crewlet, reader on another node"
DBOS_POSTGRES: Final = "dbos, postgres"

READY: Final = "ready;"
PER_SEAT: Final = 25
KEY: Final = "tokens"

type Write = Callable[[str], Awaitable[None]]


class Load(Struct, frozen=True):
    """Each of `streams` writes `chunks`, `rate` a second."""

    streams: int
    rate: int
    chunks: int


def seat_of(id: str) -> str:
    return f"s{int(id) // PER_SEAT}"


class Model:
    """Stands for the answers of a model. A chunk is the time at which it arrived."""

    def __init__(self, load: Load) -> None:
        self.load = load
        self.start: asyncio.Future[float] = asyncio.get_running_loop().create_future()
        self.over = asyncio.Event()

    async def answer(self, number: int, write: Write) -> None:
        await write(READY)
        first = await self.start + number / self.load.streams / self.load.rate
        for chunk in range(self.load.chunks):
            arrived = first + chunk / self.load.rate  # it has waited if a write was slow
            if (early_s := arrived - time.monotonic()) > 0:
                await asyncio.sleep(early_s)
                arrived = time.monotonic()
            await write(f"{arrived:.6f};")
        await self.over.wait()


@asynccontextmanager
async def _crewlet(folder: Path, model: Model, *, has_other: bool) -> AsyncIterator[str]:
    async def handler(turn: Turn) -> None:
        async def write(text: str) -> None:
            turn.write(text)

        await model.answer(int(turn.text), write)

    streams = model.load.streams
    seats = sorted({seat_of(str(number)) for number in range(streams)})
    roles = ", ".join(f"{{name: {seat}, max_concurrent: {PER_SEAT}}}" for seat in seats)
    company = parse_company(f"{{name: Bench, roles: [{roles}]}}")
    async with AsyncExitStack() as stack:
        servers = await stack.enter_async_context(open_servers(1, "always"))
        stream = StreamSettings(type="nats", url=servers.url)
        identities = [NodeIdentity(id="owner", max_concurrent=streams)]
        identities += [NodeIdentity(id="other", roles=("ingress",))] * has_other
        for identity in identities:
            settings = NodeSettings(node=identity, stream=stream)
            data = folder / identity.id
            node = Node(company, turn=handler, settings=settings, data=data, web=False)
            await stack.enter_async_context(node)
        for id in map(str, range(streams)):
            await node.send(seat_of(id), id, id=id, conversation=id)
        yield str(data)


@asynccontextmanager
async def _dbos(folder: Path, model: Model) -> AsyncIterator[str]:
    from dbos import DBOS, SetWorkflowID

    from benchmarks.peers.dbos_app import launched, postgres

    @DBOS.step()
    async def completion(number: int) -> None:
        await model.answer(number, partial(DBOS.write_stream_async, KEY))

    @DBOS.workflow()
    async def chat(number: int) -> None:
        await completion(number)

    async with postgres(folder) as url, launched(url, ""):
        handles = []
        for number in range(model.load.streams):
            with SetWorkflowID(str(number)):
                handles.append(await DBOS.start_workflow_async(chat, number))
        yield url
        for handle in handles:
            await handle.get_result()


_OPENERS: Final[Mapping[str, Callable[[Path, Model], AbstractAsyncContextManager[str]]]] = {
    OWNER: partial(_crewlet, has_other=False),
    OTHER: partial(_crewlet, has_other=True),
    DBOS_POSTGRES: _dbos,
}


async def _run(subject: str, load: Load) -> None:
    model = Model(load)
    with tempfile.TemporaryDirectory() as folder:
        async with _OPENERS[subject](Path(folder), model) as address:
            print(address, flush=True)
            model.start.set_result(float(await asyncio.to_thread(sys.stdin.readline) or 0))
            await asyncio.to_thread(sys.stdin.read)
            model.over.set()


if __name__ == "__main__":
    logs.configure()  # standard output has the address
    asyncio.run(_run(sys.argv[1], msgspec.json.decode(sys.argv[2], type=Load)))
