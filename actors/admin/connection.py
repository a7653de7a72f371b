"""The node's end of one connection to the admin socket: it runs calls and writes their replies.

A call runs a verb, which is an async generator of rows. A client either sends one request without a
number, or shares the connection among many requests, each with its own number. Each call runs as a
task, sends its rows, and ends with one last line that reports success or an error. If the client
disconnects, the generators are closed.

A verb that "follows" streams rows until the client leaves or the node stops.
"""

import asyncio
import contextlib
import itertools
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from msgspec import structs

from actors.admin.other_protocol import refusal_of_client
from actors.admin.protocol import (
    LEAVE,
    AnyVerb,
    Caller,
    End,
    Failure,
    Refused,
    Request,
    Stopped,
    decode_request,
    end_line,
    error_line,
    row_line,
)
from actors.forks import drop_at_fork
from actors.protocol_version import PROTOCOL

FIRST_REQUEST_TIMEOUT_S: Final = 30.0
"""How long a client may take to send its first request."""

LAST_LINE_TIMEOUT_S: Final = 1.0
"""How long the endpoint tries to send the last line to a client that is not reading."""

BATCH_BYTES: Final = 64 * 1024
"""Lines that are ready together are sent in one write, until they have this size."""

MAX_CALLS: Final = 10_000
MAX_CALLS_BYTES: Final = 256 * 1024 * 1024
"""The numbered calls that run at once on all connections, and the size of their arguments.
Further ones get the error `busy`."""

_END: Final = end_line(End())
_STOPPING: Final = end_line(End(reason="stopping"))
_CANCELLED: Final = error_line(Failure("internal", "the call was cancelled on the node"))
_CROWDED: Final = Failure("busy", "too many waiting callers are connected already", exit=1)

_numbers: Final = itertools.count(1)


def log() -> Any:
    import structlog  # a client imports this package too, and would start slower

    return structlog.get_logger("actors.admin")


@dataclass
class Service:
    """What the connections of an endpoint share.

    - `explain` turns a verb's exception into a failure for the client. It returns None for an
      unexpected exception.
    - `has_room_to_wait` says whether another client that may stay connected for long is admitted.
    - `calls` counts the running numbered calls, and `calls_bytes` is the size of their arguments.
    """

    verbs: Mapping[str, AnyVerb]
    explain: Callable[[Exception], Failure | None]
    has_room_to_wait: Callable[[], bool]
    calls: int = 0
    calls_bytes: int = 0


@dataclass(eq=False, slots=True)
class _Call:
    """A running call. `last_line` is set if it is interrupted; b"" then means to send nothing."""

    task: asyncio.Task[None]
    follows: bool
    last_line: bytes | None = None

    def interrupt(self, last_line: bytes) -> None:
        if self.last_line is None:
            self.last_line = last_line
            self.task.cancel()


class Connection:
    """Serves one client. An error of the client or of a verb is never raised to the endpoint."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        service: Service,
        caller: Caller,
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._service = service
        self._caller = caller
        self._calls: dict[int, _Call] = {}
        self._unsent = bytearray()
        self._is_stopping = False
        self._last_line: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        drop_at_fork(self)  # or a child would keep the socket open after the node is killed

    def fileno(self) -> int:
        if self._writer.is_closing():
            raise ValueError("the connection is closed")
        return int(self._writer.get_extra_info("socket").fileno())

    async def serve(self) -> None:
        """Answer requests until an unnumbered call ends, the client leaves or the node stops."""
        reading = asyncio.create_task(self._read())
        try:
            last_line = await self._last_line
        finally:
            reading.cancel()
            for call in self._calls.values():
                call.interrupt(b"")
        if self._calls:  # their generators close
            await asyncio.wait([call.task for call in self._calls.values()])
        await self._close(last_line)

    async def refuse(self, failure: Failure) -> None:
        """Send a failure without reading a request."""
        await self._close(error_line(failure))

    def end_followers(self) -> None:
        """The node is stopping: end following verbs cleanly, and close after the other ones."""
        self._is_stopping = True
        for call in self._calls.values():
            if call.follows:
                call.interrupt(_STOPPING)
        if not self._calls:
            self._end(_STOPPING)

    def end_late(self) -> None:
        """Fail the verbs that are still running after the node's wait for them has ended."""
        late = error_line(Stopped().failure)
        for call in self._calls.values():
            call.interrupt(late)

    def end_if_idle(self) -> bool:
        """Close a shared connection that has no call. Its client opens another later."""
        is_idle = bool(self._caller.connection) and not (self._calls or self._last_line.done())
        if is_idle:
            self._end(end_line(End(reason="idle")))
        return is_idle

    def _end(self, last_line: bytes) -> None:
        """Make `serve` close the connection after this line. Only the first call counts."""
        if not self._last_line.done():
            self._last_line.set_result(last_line)

    # -- requests ---------------------------------------------------------------------

    async def _read(self) -> None:
        try:
            first = await self._first_request()
            if first.number:
                await self._read_numbered(first)
            else:
                self._begin(first)
                await self._reader.read(1)  # this client sends no more, so anything is its leaving
        except Refused as refused:
            self._end(error_line(refused.failure))
        except OSError:
            pass
        finally:
            self._end(b"")

    async def _first_request(self) -> Request:
        try:
            async with asyncio.timeout(FIRST_REQUEST_TIMEOUT_S):
                request = await self._request()
        except TimeoutError:
            raise Refused(
                "no_request", f"no request within {FIRST_REQUEST_TIMEOUT_S:.0f} s", exit=2
            ) from None
        if request.protocol != PROTOCOL:
            failure = refusal_of_client(request.protocol)
            raise Refused(failure.code, failure.message, failure.exit)
        may_wait = request.number or self._follows(request)
        if may_wait and not self._service.has_room_to_wait():
            raise Refused(_CROWDED.code, _CROWDED.message, _CROWDED.exit)
        return request

    async def _request(self) -> Request:
        try:
            line = await self._reader.readline()
            if not line.endswith(b"\n"):
                raise ConnectionResetError("the caller left before its request was complete")
            return decode_request(line)
        except ValueError as error:  # from decode_request, or readline if the line is too long
            raise Refused("bad_request", str(error), exit=2) from None

    async def _read_numbered(self, request: Request) -> None:
        self._caller = structs.replace(self._caller, connection=next(_numbers))
        while not self._last_line.done():
            number = request.number
            if request.verb == LEAVE:
                if number in self._calls:
                    self._calls[number].interrupt(b"")
            elif number <= 0 or number in self._calls:
                raise Refused("bad_request", "each call needs a new number above 0", exit=2)
            elif (refusal := self._refusal()) is not None:
                self._write(number, error_line(refusal))
                await self._writer.drain()
            else:
                self._begin(request)
            request = await self._request()

    def _refusal(self) -> Failure | None:
        if self._is_stopping:
            return Failure("stopping", "the node is stopping", exit=3)
        service = self._service
        if service.calls >= MAX_CALLS or service.calls_bytes >= MAX_CALLS_BYTES:
            return Failure("busy", f"{service.calls} calls are running already", exit=1)
        return None

    def _follows(self, request: Request) -> bool:
        verb = self._service.verbs.get(request.verb)
        return verb is not None and verb.follows

    # -- calls ------------------------------------------------------------------------

    def _begin(self, request: Request) -> None:
        if self._last_line.done():
            return
        task = asyncio.create_task(self._run(request))
        self._calls[request.number] = _Call(task, self._follows(request))
        self._count(request, 1)
        task.add_done_callback(partial(self._finish, request))

    async def _run(self, request: Request) -> None:
        self._write(request.number, await self._send_rows(request))

    async def _send_rows(self, request: Request) -> bytes:
        """Send the verb's rows, and return the last line to send."""
        verbs = self._service.verbs
        try:
            if (verb := verbs.get(request.verb)) is None:
                known = ", ".join(sorted(verbs))
                raise Refused("unknown_verb", f"no verb {request.verb!r} here; there are: {known}")
            async with contextlib.aclosing(verb.start(request.args, self._caller)) as rows:
                async for row in rows:
                    if self._writer.is_closing():
                        return b""
                    self._write(request.number, row_line(row))
                    await self._writer.drain()
        except Stopped:
            return _STOPPING
        except Exception as error:
            if self._writer.is_closing() and isinstance(error, ConnectionError):
                return b""
            return error_line(self._failure(request.verb, error))
        return _END

    def _finish(self, request: Request, task: asyncio.Task[None]) -> None:
        """Forget a call whose task has ended, and send its last line if it was cancelled.

        This is a done callback and not a `finally`, because a task that is cancelled before its
        first step runs none of its code.
        """
        call = self._calls.pop(request.number)
        self._count(request, -1)
        if task.cancelled():
            self._write(request.number, _CANCELLED if call.last_line is None else call.last_line)
        if not request.number:
            self._end(b"")
        elif self._is_stopping and not self._calls:
            self._end(_STOPPING)

    def _count(self, request: Request, change: int) -> None:
        if request.number:
            self._service.calls += change
            self._service.calls_bytes += change * len(request.args)

    def _failure(self, verb: str, error: Exception) -> Failure:
        if isinstance(error, Refused):
            return error.failure
        if (known := self._service.explain(error)) is not None:
            return known
        # The exception text may quote arguments, so only its type and location are logged.
        last = traceback.extract_tb(error.__traceback__)[-1:]
        location = f"{last[0].filename}:{last[0].lineno}" if last else ""
        log().error("admin_verb_failed", verb=verb, error=type(error).__name__, location=location)
        return Failure("internal", f"{type(error).__name__}: {error}")

    # -- writing ----------------------------------------------------------------------

    def _write(self, number: int, line: bytes) -> None:
        if not line:
            return
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._flush)
        if number:
            self._unsent += b"%d " % number
        self._unsent += line
        if len(self._unsent) >= BATCH_BYTES:
            self._flush()

    def _flush(self) -> None:
        lines, self._unsent = self._unsent, bytearray()
        if lines and not self._writer.is_closing():  # uvloop would raise RuntimeError
            self._writer.write(lines)

    async def _close(self, last_line: bytes) -> None:
        """Send the last line and close. Abort the connection if the client does not read."""
        try:
            self._write(0, last_line)
            self._flush()
            if self._writer.is_closing() or not self._writer.transport.get_write_buffer_size():
                self._writer.close()
                return
            async with asyncio.timeout(LAST_LINE_TIMEOUT_S):
                await self._writer.drain()
                self._writer.close()
                await self._writer.wait_closed()
        except TimeoutError, ConnectionError:
            self._writer.transport.abort()
