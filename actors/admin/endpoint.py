"""The admin endpoint of a running node: a Unix socket that serves a fixed table of verbs."""

import asyncio
import os
import socket
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from actors.admin import unix_socket
from actors.admin.connection import Connection, Service, log
from actors.admin.protocol import MAX_REQUEST_BYTES, AnyVerb, Failure
from actors.admin.unix_socket import AlreadyServed, socket_path

__all__ = ["AlreadyServed", "Endpoint"]

MAX_CONNECTIONS: Final = 512
"""The most clients at once. Further ones get the error `busy`.

Calls that may wait for long must leave an eighth of the connections free, so that they cannot lock
out an operator's commands.
"""

STOP_WAIT_S: Final = 2.0
"""How long `stop` waits for verbs that end by themselves."""


class Endpoint:
    """Serves `verbs` between `start` and `stop`, only to this user and root.

    Arguments are never logged. `explain` maps an application's exception to the failure that the
    client receives. Any other exception is reported as `internal`.
    """

    def __init__(
        self,
        data_dir: Path,
        verbs: Mapping[str, AnyVerb],
        *,
        explain: Callable[[Exception], Failure | None] = lambda error: None,
    ) -> None:
        self._data_dir = data_dir
        self._service = Service(dict(verbs), explain, self._has_room_to_wait)
        self._server: asyncio.Server | None = None
        self._path: Path | None = None
        self._identity: tuple[int, int] | None = None
        self._running: dict[asyncio.Task[None], Connection] = {}

    @property
    def path(self) -> Path | None:
        """The socket's path, or None before `start` and after `stop`."""
        return self._path

    async def start(self) -> None:
        """Bind and serve. Raises AlreadyServed or UnsafeFolder without leaving a socket."""
        self._data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        path = socket_path(self._data_dir)
        bound = unix_socket.bind(path)
        self._path, self._identity = path, unix_socket.identity(path)
        self._server = await asyncio.start_unix_server(
            self._serve, sock=bound, limit=MAX_REQUEST_BYTES, backlog=MAX_CONNECTIONS
        )

    async def stop(self) -> None:
        """Close all connections. A second call does nothing.

        A verb that follows a stream, and so never ends, is cut at once. Others get STOP_WAIT_S."""
        server = self._server
        self._server = None
        if server is None:
            return
        server.close()
        self._remove()
        for connection in self._running.values():
            connection.end_followers()
        if self._running:
            await asyncio.wait(tuple(self._running), timeout=STOP_WAIT_S)
        for connection in self._running.values():
            connection.end_late()
        if self._running:
            # A verb that ignores cancellation is abandoned, so that the node can exit.
            await asyncio.wait(tuple(self._running), timeout=STOP_WAIT_S)

    def _remove(self) -> None:
        """Delete the socket's file, unless another endpoint has replaced it."""
        path = self._path
        self._path = None
        if path is not None and unix_socket.identity(path) == self._identity:
            path.unlink(missing_ok=True)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        client = writer.get_extra_info("socket")
        caller = unix_socket.caller(_peer_uid(client), _peer_pid(client))
        connection = Connection(reader, writer, self._service, caller)
        self._running[task] = connection
        try:
            if (refusal := self._refusal(caller.uid)) is not None:
                await connection.refuse(refusal)
            else:
                await connection.serve()
        finally:
            del self._running[task]

    def _refusal(self, uid: int) -> Failure | None:
        if self._server is None:
            return Failure("stopping", "the node is stopping", exit=3)
        if uid not in (os.getuid(), 0):
            log().warning("admin_refused_user", uid=uid)
            return Failure("forbidden", "this socket serves the node's own user", exit=3)
        if len(self._running) > MAX_CONNECTIONS:
            return Failure("busy", f"{MAX_CONNECTIONS} callers are connected already", exit=1)
        return None

    def _has_room_to_wait(self) -> bool:
        """Whether a new connection may stay for long. If needed, an idle one is closed for it."""
        if len(self._running) <= MAX_CONNECTIONS - MAX_CONNECTIONS // 8:
            return True
        return any(connection.end_if_idle() for connection in self._running.values())


def _peer_uid(connection: socket.socket) -> int:
    """Return the client's uid, or -1 if the kernel does not report it."""
    try:
        return unix_socket.uid_of(connection)
    except OSError:
        return -1


def _peer_pid(connection: socket.socket) -> int:
    """Return the client's pid, or 0 if the kernel does not report it."""
    try:
        return unix_socket.pid_of(connection)
    except OSError:
        return 0
