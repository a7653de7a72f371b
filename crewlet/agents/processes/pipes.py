"""The node's ends of a command's pipes, on any event loop.

uvloop would give a child sockets instead, on which opening /dev/stdin or /dev/stdout fails.
"""

import asyncio
import os
import weakref
from collections.abc import Callable
from typing import Final

_READ_BYTES: Final = 256 * 1024


class _Pipe:
    """`child_fd` goes to the child. Call `handed_over` once the child has it or failed to start."""

    def __init__(self, own_fd: int, child_fd: int) -> None:
        self.child_fd = child_fd
        self._fd = own_fd
        self._loop = asyncio.get_running_loop()
        # Finalizers close once, and also if the loop ends while the pipe is open.
        self._close_own = weakref.finalize(self, os.close, own_fd)
        self.handed_over = weakref.finalize(self, os.close, child_fd)
        os.set_blocking(own_fd, False)


class InputPipe(_Pipe):
    """Writes one message and then closes. The child need not read it."""

    def __init__(self) -> None:
        child_fd, own_fd = os.pipe()
        super().__init__(own_fd, child_fd)
        self._rest = memoryview(b"")

    def send_first(self, data: bytes) -> None:
        """Write a few bytes before the message. Call it before `handed_over`, so it cannot fail."""
        os.write(self._fd, data)

    def send(self, data: bytes) -> None:
        self._rest = memoryview(data)
        self._loop.add_writer(self._fd, self._write)

    def close(self) -> None:
        if self._close_own.alive:
            self._loop.remove_writer(self._fd)
            self._close_own()

    def _write(self) -> None:
        try:
            self._rest = self._rest[os.write(self._fd, self._rest[:_READ_BYTES]) :]
        except BlockingIOError:
            return
        except OSError:  # the child has closed its stdin
            self._rest = memoryview(b"")
        if not self._rest:
            self.close()


class OutputPipe(_Pipe):
    """Passes what it reads to `on_data`. `ended` is done once the last writer has closed."""

    def __init__(self, on_data: Callable[[bytes], None]) -> None:
        super().__init__(*os.pipe())
        self._on_data: Callable[[bytes], None] | None = on_data
        self.ended: asyncio.Future[None] = self._loop.create_future()
        self._loop.add_reader(self._fd, self._read)

    def discard(self) -> None:
        """Drop further output. Closing the pipe would kill a detached job with SIGPIPE."""
        self._on_data = None

    def _read(self) -> None:
        try:
            data = os.read(self._fd, _READ_BYTES)
        except BlockingIOError:
            return
        if not data:
            self._loop.remove_reader(self._fd)
            self._close_own()
            self.ended.set_result(None)
        elif self._on_data is not None:
            self._on_data(data)
