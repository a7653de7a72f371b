"""A Unix socket at which a turn's processes call the turn's tools over MCP."""

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Final

import structlog

from actors.syscalls import short_address
from actors.tasks import Tasks
from crewlet.agents.mcp_server.address import NAME
from crewlet.agents.mcp_server.served import MAX_LINE_BYTES, ServedTools

MAX_CONNECTIONS: Final = 16

log = structlog.get_logger(__name__)


async def load_protocol() -> None:
    """Import the `mcp` package in a thread, because that takes about a second."""
    await asyncio.to_thread(import_module, "crewlet.agents.mcp_server.protocol")


class McpSocket:
    """Listens in `folder`, which only the node's user may enter. May raise OSError.

    `served` returns the tools to serve. Until a client connects, this starts no task, imports
    nothing and does not call `served`, so a turn that uses no tool pays almost nothing.
    """

    def __init__(self, folder: Path, served: Callable[[], ServedTools]) -> None:
        self.path = folder / NAME
        self._served = served
        self._loop = asyncio.get_running_loop()
        self._connections = Tasks()
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            self._socket.setblocking(False)
            with short_address(str(self.path)) as address:
                self._socket.bind(address)
            self._socket.listen()
            self._loop.add_reader(self._socket, self._accept)
        except BaseException:
            self._socket.close()
            raise

    async def close(self) -> None:
        """Stop listening and end all connections."""
        self._loop.remove_reader(self._socket)
        self._socket.close()
        await self._connections.stop()

    def _accept(self) -> None:
        with suppress(OSError):
            connection, _ = self._socket.accept()
            if len(self._connections) >= MAX_CONNECTIONS:
                connection.close()
                return
            self._connections.start(self._serve(connection))

    async def _serve(self, connection: socket.socket) -> None:
        reader, writer = await asyncio.open_unix_connection(sock=connection, limit=MAX_LINE_BYTES)
        try:
            await load_protocol()
            from crewlet.agents.mcp_server.protocol import serve

            await serve(reader, writer, self._served())
        except Exception:
            log.exception("mcp_connection_failed")
        finally:
            writer.close()
