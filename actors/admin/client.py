"""The client of an admin endpoint. Each call uses its own connection."""

import contextlib
import json
import math
import os
import select
import socket
import time
from collections.abc import AsyncGenerator, Generator, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from msgspec import UNSET

from actors.admin import protocol as frames
from actors.admin import unix_socket as peer
from actors.admin.other_protocol import with_remedy
from actors.admin.protocol import End, Failure
from actors.admin.unix_socket import owner_of, socket_candidates
from actors.syscalls import can_poll

CONNECT_TIMEOUT_S: Final = 5.0
SILENCE_S: Final = 60.0
"""How long a call that is not endless waits for data. Longer than any deadline on the node."""

PROCESS_CHECK_S: Final = 1.0
"""After this much silence, the client checks whether the node's process is stopped."""

_DIED: Final = "the node died before its answer was complete"


class NotRunning(Exception):
    """No node answers on the data folder's socket."""

    def __init__(self, data_dir: Path) -> None:
        super().__init__(f"no node runs on {data_dir}")
        self.data_dir = data_dir


class NoAnswer(Exception):
    """The node was silent for too long, or died before its reply was complete."""


class CallFailed(Exception):
    """The node replied with a failure."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.message)
        self.failure = failure


class ReaderGone(BrokenPipeError):
    """The reader of this program's output has closed it, so the call was ended."""


class AdminClient:
    """Calls the verbs of the node that runs on `data_dir`."""

    def __init__(self, data_dir: Path | str) -> None:
        self._data_dir = Path(data_dir)
        self._usual_path = self._data_dir / peer.SOCKET_NAME

    def call(
        self, verb: str, args: Mapping[str, object] | None = None, *, within_s: float = math.inf
    ) -> Iterator[Any]:
        """Yield the decoded rows of the reply as they arrive. Integers of any size stay exact.

        Raises NotRunning, CallFailed or NoAnswer, before or after any row. NoAnswer also ends a
        call that has taken `within_s`.
        """
        for row in self.call_raw(verb, args, within_s=within_s):
            yield json.loads(row)

    async def acall(
        self, verb: str, args: Mapping[str, object] | None = None, *, within_s: float = math.inf
    ) -> list[Any]:
        """`call` for asynchronous code: return all rows. It needs no thread."""
        async with contextlib.aclosing(self.afollow(verb, args or {}, within_s=within_s)) as rows:
            return [row async for row in rows]

    async def afollow(
        self, verb: str, args: Mapping[str, object], *, within_s: float = math.inf
    ) -> AsyncGenerator[Any]:
        """`call` for asynchronous code: yield the rows as they arrive."""
        request = self._request(verb, args)
        with self.connect() as connection:
            connection.setblocking(False)
            pid = peer.pid_of(connection)
            async with contextlib.aclosing(_alines(connection, request, within_s)) as lines:
                async for line in lines:
                    if (row := next(checked_rows(pid, iter([line])), None)) is None:
                        return
                    yield json.loads(row)
        raise NoAnswer(_DIED)

    def call_raw(
        self,
        verb: str,
        args: Mapping[str, object] | None = None,
        *,
        endless: bool = False,
        output: int | None = None,
        within_s: float = math.inf,
    ) -> Generator[bytes, None, End]:
        """Yield the rows as JSON bytes, exactly as the node wrote them, and return the last line.

        `endless` removes the timeout between rows. `output` is the descriptor to which the caller
        writes the rows: if its reader closes it, the call raises ReaderGone, even while no rows
        arrive.
        """
        request = self._request(verb, args)
        deadline = time.monotonic() + within_s
        with self.connect() as connection:
            # A node that refuses the call may close early. Its last line gives the reason.
            with contextlib.suppress(ConnectionError):
                _send(connection, request, deadline)
            connection.setblocking(False)
            wait_s = None if endless else SILENCE_S
            lines = _lines(connection, wait_s, output, deadline)
            return (yield from checked_rows(peer.pid_of(connection), lines))

    def _request(self, verb: str, args: Mapping[str, object] | None) -> bytes:
        return frames.encode_request(verb, args or {})

    def _paths(self) -> Iterator[Path]:
        """Yield the paths at which the socket may be.

        The usual one comes first, because finding the others needs the folder's links resolved.
        """
        if len(bytes(self._usual_path)) <= peer.MAX_PATH_BYTES:
            yield self._usual_path
        yield from socket_candidates(self._data_dir)

    def connect(self) -> socket.socket:
        """Open a connection, at once or not at all. Raises as `call` does."""
        for path in self._paths():
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            try:
                connection.settimeout(CONNECT_TIMEOUT_S)
                connection.connect(os.fspath(path))
                self._check_server(connection, path)
            except FileNotFoundError, ConnectionRefusedError, NotADirectoryError:
                connection.close()
                continue
            except PermissionError:
                connection.close()
                raise CallFailed(
                    Failure("forbidden", f"{path} serves another user's node", exit=3)
                ) from None
            except OSError as error:
                connection.close()
                raise NoAnswer(f"{path}: {_connect_error(error)}") from None
            return connection
        raise NotRunning(self._data_dir)

    def _check_server(self, connection: socket.socket, path: Path) -> None:
        """Refuse to send arguments to a socket that another user serves."""
        uid = peer.uid_of(connection)
        if uid not in (os.getuid(), 0) and uid != owner_of(self._data_dir):
            raise PermissionError(f"{path} is served by another user")


def _send(connection: socket.socket, request: bytes, deadline: float) -> None:
    """Send the request without hanging if a stopped node lets the socket buffer fill up."""
    rest = memoryview(request)
    silent_s = 0.0
    while rest:
        connection.settimeout(_next_wait_s(connection, deadline))
        try:
            rest = rest[connection.send(rest) :]
            silent_s = 0.0
        except TimeoutError:
            silent_s += PROCESS_CHECK_S
            _check_silence(connection, silent_s, SILENCE_S)


async def _alines(
    connection: socket.socket, request: bytes, within_s: float
) -> AsyncGenerator[bytes]:
    """Send the request, and yield the lines of the reply until the connection closes."""
    import asyncio  # the command line would start slower

    loop = asyncio.get_running_loop()
    deadline = loop.time() + within_s
    pending = bytearray()
    try:
        with contextlib.suppress(ConnectionError):  # as in `call_raw`
            async with asyncio.timeout(min(SILENCE_S, within_s)):
                await loop.sock_sendall(connection, request)
        while len(pending) <= frames.MAX_FRAME_BYTES:
            async with asyncio.timeout_at(min(loop.time() + SILENCE_S, deadline)):
                data = await loop.sock_recv(connection, 1 << 18)
            if not data:
                return
            pending += data
            if b"\n" in data:
                *complete, pending = pending.split(b"\n")
                for line in complete:
                    yield bytes(line)
        raise NoAnswer(f"a line of more than {frames.MAX_FRAME_BYTES} bytes")
    except ConnectionError:
        return
    except TimeoutError:
        _check_silence(connection, math.inf, min(SILENCE_S, within_s))


def checked_rows(pid: int, lines: Iterator[bytes]) -> Generator[bytes, None, End]:
    """Yield the rows of a reply from the process `pid`. Raises CallFailed or NoAnswer."""
    for line in lines:
        try:
            frame = frames.decode_frame(line)
        except ValueError as error:
            raise NoAnswer(str(error)) from None
        if frame.error is not UNSET:
            raise CallFailed(with_remedy(frame.error, pid))
        if frame.end is not UNSET:
            return frame.end
        if frame.row is not UNSET:
            yield bytes(frame.row)
    raise NoAnswer(_DIED)


def _connect_error(error: OSError) -> str:
    if isinstance(error, BlockingIOError):  # the listen backlog is full
        return "the node accepts no connections: its process is stopped or too busy"
    return error.strerror or str(error)


def _lines(
    connection: socket.socket, wait_s: float | None, output: int | None, deadline: float = math.inf
) -> Iterator[bytes]:
    """Yield the connection's lines until it closes. An unterminated last line is dropped."""
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    if output is not None and can_poll(output):
        poll.register(output, 0)  # errors only: they are always reported
    pending = bytearray()
    silent_s = 0.0
    while True:
        ready = poll.poll(_next_wait_s(connection, deadline) * 1000)
        silent_s = 0.0 if ready else silent_s + PROCESS_CHECK_S
        if not ready:
            _check_silence(connection, silent_s, wait_s)
            continue
        if any(fd == output for fd, _events in ready):
            raise ReaderGone
        try:
            data = connection.recv(1 << 18)
        except BlockingIOError:
            continue
        except ConnectionError:
            return
        if not data:
            return
        pending += data
        if b"\n" in data:
            *complete, rest = pending.split(b"\n")
            pending = bytearray(rest)
            yield from map(bytes, complete)
        if len(pending) > frames.MAX_FRAME_BYTES:
            raise NoAnswer(f"a line of more than {frames.MAX_FRAME_BYTES} bytes")


def _next_wait_s(connection: socket.socket, deadline: float) -> float:
    """Return how long to wait before the next check. Raises NoAnswer after the deadline."""
    left_s = deadline - time.monotonic()
    if left_s <= 0:
        pid = peer.pid_of(connection)
        raise NoAnswer(f"its process {pid} did not answer in time: the command may have run")
    return min(PROCESS_CHECK_S, left_s)


def _check_silence(connection: socket.socket, silent_s: float, wait_s: float | None) -> None:
    if reason := silence(peer.pid_of(connection), silent_s, wait_s):
        raise NoAnswer(reason)


def silence(pid: int, silent_s: float, wait_s: float | None) -> str:
    """Return why to give up waiting for the node, or '' to wait on.

    The client gives up at once if the node's process is stopped, and otherwise after `wait_s` of
    silence. With None, silence alone is no reason.
    """
    if peer.is_stopped(pid):
        hint = f"`kill -CONT {pid}` resumes it, and it may then run this command"
        return f"its process {pid} is stopped: {hint}"
    if wait_s is not None and silent_s >= wait_s:
        return f"its process {pid} did not answer for {wait_s:.0f} s: the command may have run"
    return ""
