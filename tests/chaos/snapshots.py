"""Copies the stores of running servers, and puts the copies in their place."""

import asyncio
import shutil
from collections.abc import Sequence

from tests.chaos.servers import Server


async def copy_stores(servers: Sequence[Server]) -> None:
    """Copy the stores of all servers at one moment, as a snapshot of their disks would."""
    for server in servers:
        server.freeze()
    try:
        await asyncio.sleep(0.2)  # a system call that has begun still ends
        for server in servers:
            store = server.folder / "store"
            await asyncio.to_thread(shutil.copytree, store, store.with_name("copy"))
    finally:
        for server in servers:
            server.thaw()


async def replace_stores(servers: Sequence[Server], *, empty: bool = False) -> None:
    """Kill the servers, and start them on their copies or without any data."""
    await asyncio.gather(*(server.kill() for server in servers))
    for server in servers:
        (server.folder / "store").rename(server.folder / "lost")
        if not empty:
            (server.folder / "copy").rename(server.folder / "store")
    await asyncio.gather(*(server.start() for server in servers))
