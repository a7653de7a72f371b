"""The admin endpoint of a running node: a Unix socket that serves a fixed table of verbs."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import traceback
from collections.abc import AsyncGenerator, Callable, Mapping
from pathlib import Path
from typing import Any, Final

from actors.admin import unix_socket as binding
from actors.admin import unix_socket as peer
from actors.admin.protocol import (
    MAX_REQUEST_BYTES,
    AnyVerb,
    Caller,
    End,
    Failure,
    Refused,
    Request,
    decode_request,
    end_line,
    error_line,
)
from actors.admin.protocol import row_line as encode_row
from actors.admin.unix_socket import AlreadyServed, socket_path
from actors.admin.upgrade import refusal_of_client
from actors.protocol_version import PROTOCOL

__all__ = ["AlreadyServed", "Endpoint"]

REQUEST_S: Final = 30.0
"""How long a client may take to send its request."""

FAREWELL_S: Final = 1.0
"""How long the endpoint tries to send the last line to a client that is not reading."""

MAX_CONNECTIONS: Final = 512
"""Each caller that waits for an answer holds one. Further clients get the error `busy`."""

FINISH_S: Final = 2.0
"""How long `stop` waits for verbs that end by themselves."""

BATCH_BYTES: Final = 64 * 1024
"""Lines that are ready together are sent in one write, until they have this size."""


def _log() -> Any:
    import structlog  # a client imports this package too, and would start slower

    return structlog.get_logger("actors.admin")


class Connection:
    """Serves one request. If the client disconnects, the verb's generator is closed."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        verbs: Mapping[str, AnyVerb],
        explain: Callable[[Exception], Failure | None],
        caller: Caller,
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._verbs = verbs
        self._explain = explain
        self._caller = caller
        self._work: asyncio.Task[object] | None = None
        self._unsent = bytearray()
        self._may_end = True  # no request yet, so closing loses nothing
        self._final_line: bytes | None = None

    async def serve(self) -> None:
        """Read one request and answer it. Errors of the client or the verb are not raised."""
        work = self._work = asyncio.current_task()
        assert work is not None
        try:
            last_line = await self._answer()
        except asyncio.CancelledError:
            if self._final_line is not None:
                work.uncancel()
            elif work.cancelling():  # otherwise the verb has raised it
                raise
            last_line = self._final_line or b""
        except ConnectionError:
            last_line = b""
        except Exception as error:
            last_line = error_line(self._failure("", error))
        finally:
            self._work = None
        await self._close(last_line)

    async def refuse(self, failure: Failure) -> None:
        """Send a failure without reading a request."""
        await self._close(error_line(failure))

    def end_follower(self) -> None:
        """End a following verb, or an idle connection, cleanly because the node is stopping."""
        if self._may_end:
            self._interrupt(end_line(End(reason="stopping")))

    def end_late(self) -> None:
        """Fail a verb that is still running after the node's wait for it has ended."""
        self._interrupt(
            error_line(Failure("stopping", "the node stopped before this was done", exit=1))
        )

    def _interrupt(self, final_line: bytes) -> None:
        if self._work is not None and self._final_line is None:
            self._final_line = final_line
            self._work.cancel()

    async def _answer(self) -> bytes:
        """Read the request, send the rows and return the last line to send."""
        try:
            request = await self._request()
            if request.protocol != PROTOCOL:
                return error_line(refusal_of_client(request.protocol))
            verb = self._verbs.get(request.verb)
            if verb is None:
                known = ", ".join(sorted(self._verbs))
                raise Refused("unknown_verb", f"no verb {request.verb!r} here; there are: {known}")
            self._may_end = verb.follows
            rows = verb.start(request.args, self._caller)
        except Refused as refused:
            return error_line(refused.failure)
        return await self._send_while_connected(request.verb, rows)

    async def _request(self) -> Request:
        try:
            async with asyncio.timeout(REQUEST_S):
                line = await self._reader.readline()
            if not line.endswith(b"\n"):
                raise ConnectionResetError("the caller left before its request was complete")
            return decode_request(line)
        except TimeoutError:
            raise Refused("no_request", f"no request within {REQUEST_S:.0f} s", exit=2) from None
        except ValueError as error:  # from decode_request, or readline if the line is too long
            raise Refused("bad_request", str(error), exit=2) from None

    async def _send_while_connected(self, verb: str, rows: AsyncGenerator[object, None]) -> bytes:
        """Send the rows until the verb ends or the client disconnects.

        A client sends nothing after its request, so anything read from it counts as a disconnect.
        """
        watching = asyncio.create_task(self._end_at_disconnect())
        try:
            return await self._send(verb, rows)
        finally:
            watching.cancel()

    async def _end_at_disconnect(self) -> None:
        with contextlib.suppress(OSError):
            await self._reader.read(1)
        self._interrupt(b"")

    async def _send(self, verb: str, rows: AsyncGenerator[object, None]) -> bytes:
        try:
            async with contextlib.aclosing(rows):
                async for row in rows:
                    self._write(encode_row(row))
                    await self._writer.drain()
        except ConnectionError:
            raise
        except Exception as error:
            return error_line(self._failure(verb, error))
        return end_line(End())

    def _write(self, line: bytes) -> None:
        if self._writer.is_closing():
            raise ConnectionResetError
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._flush)
        self._unsent += line
        if len(self._unsent) >= BATCH_BYTES:
            self._flush()

    def _flush(self) -> None:
        lines, self._unsent = self._unsent, bytearray()
        if lines and not self._writer.is_closing():  # uvloop would raise RuntimeError
            self._writer.write(lines)

    def _failure(self, verb: str, error: BaseException) -> Failure:
        if isinstance(error, Refused):
            return error.failure
        if isinstance(error, Exception) and (known := self._explain(error)) is not None:
            return known
        # The exception text may quote arguments, so only its type and location are logged.
        last = traceback.extract_tb(error.__traceback__)[-1:]
        place = f"{last[0].filename}:{last[0].lineno}" if last else ""
        _log().error("admin_verb_failed", verb=verb, error=type(error).__name__, place=place)
        return Failure("internal", f"{type(error).__name__}: {error}")

    async def _close(self, last_line: bytes) -> None:
        """Send the last line and close. Abort the connection if the client does not read."""
        try:
            self._write(last_line)
            self._flush()
            if not self._writer.transport.get_write_buffer_size():
                self._writer.close()
                return
            async with asyncio.timeout(FAREWELL_S):
                await self._writer.drain()
                self._writer.close()
                await self._writer.wait_closed()
        except (TimeoutError, ConnectionError):
            self._writer.transport.abort()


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
        self._verbs = dict(verbs)
        self._explain = explain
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
        bound = binding.bind(path)
        self._path, self._identity = path, binding.identity(path)
        self._server = await asyncio.start_unix_server(
            self._serve, sock=bound, limit=MAX_REQUEST_BYTES, backlog=MAX_CONNECTIONS
        )

    async def stop(self) -> None:
        """Close all connections: following verbs at once, others after FINISH_S. Idempotent."""
        server = self._server
        self._server = None
        if server is None:
            return
        server.close()
        self._remove()
        for connection in self._running.values():
            connection.end_follower()
        if self._running:
            await asyncio.wait(tuple(self._running), timeout=FINISH_S)
        for connection in self._running.values():
            connection.end_late()
        if self._running:
            # A verb that ignores cancellation is abandoned, so that the node can exit.
            await asyncio.wait(tuple(self._running), timeout=FINISH_S)

    def _remove(self) -> None:
        path = self._path
        self._path = None
        if path is not None and binding.identity(path) == self._identity:
            path.unlink(missing_ok=True)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        client = writer.get_extra_info("socket")
        caller = binding.caller(_peer_uid(client), _peer_pid(client))
        connection = Connection(reader, writer, self._verbs, self._explain, caller)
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
            _log().warning("admin_refused_user", uid=uid)
            return Failure("forbidden", "this socket serves the node's own user", exit=3)
        if len(self._running) > MAX_CONNECTIONS:
            return Failure("busy", f"{MAX_CONNECTIONS} callers are connected already", exit=1)
        return None


def _peer_uid(connection: socket.socket) -> int:
    """Return the client's uid, or -1 if the kernel does not report it."""
    try:
        return peer.uid_of(connection)
    except OSError:
        return -1


def _peer_pid(connection: socket.socket) -> int:
    """Return the client's pid, or 0 if the kernel does not report it."""
    try:
        return peer.pid_of(connection)
    except OSError:
        return 0
