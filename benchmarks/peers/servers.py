"""Runs the server of a peer as a child process on a free loopback port."""

import asyncio
import contextlib
import os
import signal
import socket
from asyncio.subprocess import DEVNULL
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

HOST: Final = "127.0.0.1"
READY_S: Final = 60.0
POLL_S: Final = 0.01

OFFLINE: Final = {"TEMPORAL_VERSION_CHECK_DISABLED": "1"}
"""Keeps Temporal's server from asking its vendor for new versions."""


@asynccontextmanager
async def serving(
    command: Sequence[str], port: int, user: str | None = None
) -> AsyncIterator[None]:
    """Run the command until the block ends. The block begins once `port` accepts connections."""
    child = await asyncio.create_subprocess_exec(
        *command, stdout=DEVNULL, stderr=DEVNULL, user=user, env={**os.environ, **OFFLINE}
    )
    try:
        async with asyncio.timeout(READY_S):
            while not await _accepts(port):
                if child.returncode is not None:
                    raise RuntimeError(f"{command[0]} ended with exit code {child.returncode}")
                await asyncio.sleep(POLL_S)
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            child.send_signal(signal.SIGINT)  # on SIGTERM, PostgreSQL waits for its clients
        await child.wait()


async def _accepts(port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection(HOST, port)
    except OSError:
        return False
    writer.close()
    return True


def free_port() -> int:
    with socket.socket() as one:
        one.bind((HOST, 0))
        return int(one.getsockname()[1])
