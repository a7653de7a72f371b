"""`python -m benchmarks.persist_mode`: the event stream with and without `persist_mode: async`.

Prints one JSON row for each round of the `turns` load and for each kill of the server. The two
modes alternate. docs/internals/adr/0025-events-stay-synced.md has the results.
"""

import asyncio
import contextlib
import json
import random
import secrets
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final
from unittest import mock

import nats
import psutil

from benchmarks import load, turns
from benchmarks.cluster import Servers, open_servers
from benchmarks.rounds import in_turns
from crewlet import logs, topics
from crewlet.broker.jetstream import names
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import Sync

MODES: Final = ("default", "async")
ROUNDS: Final = 6
KILLS: Final = 10
SIZE: Final = turns.Size(
    subjects=(),
    rounds=ROUNDS,
    seats=60,
    load=load.Load(callers=32, warm_s=1.0, saturated_s=4.0, singles=30, steady_s=0.1),
)


async def _create_events(servers: Servers, mode: str) -> None:
    """Create the streams, then the event stream anew: an update cannot change the mode."""
    async with servers.broker():
        pass
    async with await nats.connect(servers.url) as client:
        info = await client.request(f"$JS.API.STREAM.INFO.{names.EVENTS}", timeout=30)
        config = json.loads(info.data)["config"] | {"persist_mode": mode}
        await client.request(f"$JS.API.STREAM.DELETE.{names.EVENTS}", timeout=30)
        create = f"$JS.API.STREAM.CREATE.{names.EVENTS}"
        made = await client.request(create, json.dumps(config).encode(), timeout=30)
        assert json.loads(made.data)["config"].get("persist_mode", "default") == mode


async def turn_rate(mode: str) -> dict[str, float]:
    @contextlib.asynccontextmanager
    async def prepared(number: int, sync: Sync) -> AsyncIterator[Servers]:
        async with open_servers(number, sync) as servers:
            await _create_events(servers, mode)
            yield servers

    with mock.patch.object(turns, "open_servers", prepared):
        async with turns.open_company(1, SIZE) as webhooks:
            figures = await load.measure(webhooks.call, SIZE.load, psutil.Process())
    return {figure.metric: round(figure.value, 2) for figure in figures[:3]}


async def lost_by_kill(mode: str) -> dict[str, float]:
    """Kill the server while 16 callers publish; count the acknowledged events that are gone."""
    with tempfile.TemporaryDirectory() as folder:
        server = EmbeddedServer(Path(folder), sync="always")
        await server.start()
        try:
            await _create_events(Servers([server]), mode)
            acknowledged = await _publish_and_kill(server)
        finally:
            await server.stop()
        server = EmbeddedServer(Path(folder), sync="always")
        await server.start()
        try:
            async with await nats.connect(Servers([server]).url) as client:
                kept = (await client.jetstream(timeout=30).stream_info(names.EVENTS)).state.last_seq
        finally:
            await server.stop()
    return {"acknowledged": len(acknowledged), "lost": sum(one > kept for one in acknowledged)}


async def _publish_and_kill(server: EmbeddedServer) -> list[int]:
    client = await nats.connect(Servers([server]).url, allow_reconnect=False)
    stream, sequences = client.jetstream(), []

    async def publish() -> None:
        while True:
            body = secrets.token_hex(300).encode()
            sequences.append((await stream.publish(topics.event("probe"), body)).seq)

    callers = [asyncio.create_task(publish()) for _ in range(16)]
    await asyncio.sleep(random.uniform(0.3, 0.6))
    psutil.Process(server.pid).kill()
    for caller in callers:
        caller.cancel()
    await asyncio.gather(*callers, client.close(), return_exceptions=True)
    return sequences


async def main() -> None:
    for measure, rounds in ((lost_by_kill, KILLS), (turn_rate, ROUNDS)):
        for mode in in_turns(MODES, rounds):
            print(json.dumps({"mode": mode, **await measure(mode)}), flush=True)


if __name__ == "__main__":
    logs.configure()
    asyncio.run(main())
