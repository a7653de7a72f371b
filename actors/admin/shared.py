"""The client's end of a connection that carries many calls at once. It never blocks.

Each request has a number, and each line of its reply begins with that number. A line without one
ends the connection, and is the last line of every open call.

A call that has begun is woken when its reply is complete or the connection has broken. The socket
stays open until the last caller has left, because callers may still be polling its descriptor.
"""

import itertools
import socket
import weakref
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from actors.admin import protocol as frames
from actors.admin import unix_socket as peer
from actors.forks import drop_at_fork


@dataclass(eq=False, slots=True)
class OpenCall:
    """`lines` is the reply so far. `broken` says why the rest will not come, if that is known."""

    number: int
    wake: Callable[[], object]
    lines: list[bytes] = field(default_factory=list)
    has_ended: bool = False
    broken: str = ""


class SharedConnection:
    """Sends requests and sorts the reply lines to their calls, without ever waiting.

    The caller polls `fd` and then calls `send` or `receive`. It is not thread-safe: the caller
    locks.
    """

    def __init__(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        drop_at_fork(connection)
        self.fd = connection.fileno()
        self.node_pid = peer.pid_of(connection)
        self.is_open = True
        self.callers = 0
        self._socket = connection
        self._close = weakref.finalize(self, connection.close)  # closes it at garbage collection
        self._numbers = itertools.count(1)
        self._calls: dict[int, OpenCall] = {}
        self._unsent: dict[int, bytes] = {}
        self._sending = memoryview(b"")
        self._received = bytearray()

    def is_usable(self) -> bool:
        """Whether the connection is open. An idle one is read first, to notice the node's close."""
        if self.is_open and not self.callers:
            self.receive()
        return self.is_open

    def begin(self, verb: str, args: Mapping[str, object], wake: Callable[[], object]) -> OpenCall:
        """Queue a request for `send`. Raises ValueError if it is too large."""
        call = OpenCall(next(self._numbers), wake)
        self._unsent[call.number] = frames.encode_request(verb, args, call.number)
        self._calls[call.number] = call
        self.callers += 1
        return call

    def leave(self, call: OpenCall) -> None:
        """Give up the call if it is still open. That may queue a line for `send`."""
        self.callers -= 1
        if self._calls.pop(call.number, None) is not None:
            if not self._calls:
                self.end()  # closing ends the call on the node, which may have stopped answering
            elif self._unsent.pop(call.number, None) is None:
                self._unsent[call.number] = frames.encode_request(frames.LEAVE, {}, call.number)
        if not (self.is_open or self.callers):
            self._close()

    def wake_one(self) -> None:
        """Wake the oldest open call, so that its thread takes over reading the socket."""
        for call in itertools.islice(self._calls.values(), 1):
            call.wake()

    def send(self) -> bool:
        """Write what the socket takes. True if nothing is left."""
        while self.is_open and (self._sending or self._unsent):
            if not self._sending:
                self._sending = memoryview(b"".join(self._unsent.values()))
                self._unsent.clear()
            try:
                self._sending = self._sending[self._socket.send(self._sending) :]
            except BlockingIOError:
                return False
            except OSError:  # a node that refuses closes early; `receive` finds its reason
                self._sending = memoryview(b"")
        return True

    def receive(self) -> None:
        """Read what has arrived, and wake the calls that it completes."""
        try:
            data = self._socket.recv(1 << 16)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self.end()
            return
        self._received += data
        if b"\n" in data:
            *complete, self._received = self._received.split(b"\n")
            for line in complete:
                self._take(bytes(line))
        if len(self._received) > frames.MAX_FRAME_BYTES:
            self.end(f"a line of more than {frames.MAX_FRAME_BYTES} bytes")

    def end(self, reason: str = "") -> None:
        """Break the connection, and wake all its calls."""
        self.is_open = False
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)  # wakes a thread that polls
        for call in tuple(self._calls.values()):
            call.broken = reason
            self._finish(call)
        if not self.callers:
            self._close()

    def _take(self, line: bytes) -> None:
        number, _, frame = line.partition(b" ")
        if not number.isdigit():
            for one in self._calls.values():
                one.lines.append(line)
            self.end()
        elif (call := self._calls.get(int(number))) is not None:
            call.lines.append(frame)
            if frames.is_last(frame):
                self._finish(call)

    def _finish(self, call: OpenCall) -> None:
        del self._calls[call.number]
        call.has_ended = True
        call.wake()
