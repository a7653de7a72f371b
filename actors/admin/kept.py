"""A client of the admin socket that keeps its connections open between calls.

All threads share one connection, and each event loop has its own. The client starts no thread and
no task: the callers read the socket themselves while they wait. So an idle connection needs no
attention, and nothing is left behind when a loop ends or the process forks.
"""

import asyncio
import json
import math
import os
import select
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any
from weakref import WeakKeyDictionary

from actors.admin.client import PROCESS_CHECK_S, AdminClient, NoAnswer, checked_rows, silence
from actors.admin.shared import OpenCall, SharedConnection


class KeptClient(AdminClient):
    """Threads, event loops and forked children can share it. Each process opens its own."""

    def __init__(self, data_dir: Path | str) -> None:
        super().__init__(data_dir)
        self._begin_anew()

    def __reduce__(self) -> tuple[object, ...]:
        return KeptClient, (self._data_dir,)

    def ask(self, verb: str, args: Mapping[str, object], within_s: float) -> Iterator[Any]:
        """Wait up to `within_s` for the whole reply. Its rows and errors are those of `call`."""
        self._check_process()
        thread = threading.get_ident()
        if thread in self._asking:  # in a signal handler: the interrupted call may hold the locks
            return self.call(verb, args, within_s=within_s)
        self._asking.add(thread)
        try:
            return self._threads.ask(verb, args, within_s)
        finally:
            self._asking.discard(thread)

    async def aask(self, verb: str, args: Mapping[str, object], within_s: float) -> Iterator[Any]:
        """`ask` for asynchronous code."""
        self._check_process()
        loop = asyncio.get_running_loop()
        kept = self._loops.get(loop)
        if kept is None or not kept.shared.is_usable():
            self._forget_closed_loops()
            kept = self._loops[loop] = _OnLoop(SharedConnection(self.connect()))
        return await kept.ask(verb, args, within_s)

    def _forget_closed_loops(self) -> None:
        for reference in self._loops.keyrefs():  # a copy, because other threads may add theirs
            if (loop := reference()) is not None and loop.is_closed():
                self._loops.pop(loop, None)

    def _check_process(self) -> None:
        """After a fork, drop the parent's connections."""
        if self._pid != os.getpid():
            self._begin_anew()

    def _begin_anew(self) -> None:
        self._threads = _InThreads(AdminClient(self._data_dir))
        self._asking: set[int] = set()
        self._loops = WeakKeyDictionary[asyncio.AbstractEventLoop, _OnLoop]()
        self._pid = os.getpid()


class _InThreads:
    """The connection that all threads share.

    One of the waiting threads reads the socket for all of them. When its own call ends, it wakes
    another thread to take over.
    """

    def __init__(self, client: AdminClient) -> None:
        self._client = client
        self._lock = threading.Lock()
        """Held for each use of a connection, and never while waiting for the node."""
        self._current: tuple[SharedConnection, threading.Lock] | None = None
        """The connection, and the lock of the thread that reads it."""

    def ask(self, verb: str, args: Mapping[str, object], within_s: float) -> Iterator[Any]:
        deadline = time.monotonic() + within_s
        woken: SimpleQueue[None] = SimpleQueue()
        with self._lock:
            if self._current is None or not self._current[0].is_usable():
                self._current = SharedConnection(self._client.connect()), threading.Lock()
            shared, reading = self._current
            call = shared.begin(verb, args, lambda: woken.put(None))
        try:
            while not call.has_ended and (left_s := deadline - time.monotonic()) > 0:
                self._step(shared, reading, woken, left_s)
        except BaseException:  # such as KeyboardInterrupt, perhaps in the middle of a line
            with self._lock:
                shared.end()
            raise
        finally:
            with self._lock:
                shared.leave(call)
                shared.send()
                if not reading.locked():
                    shared.wake_one()
        return _reply(shared, call, within_s)

    def _step(
        self,
        shared: SharedConnection,
        reading: threading.Lock,
        woken: SimpleQueue[None],
        left_s: float,
    ) -> None:
        """Make progress once: send what is unsent, else read, else wait for the reading thread."""
        with self._lock:
            is_sent = shared.send()
        if not is_sent:
            self._poll(shared, select.POLLOUT, left_s)
        elif reading.acquire(blocking=False):
            try:
                # Another thread may have read this call's end since the caller looked.
                if woken.empty():
                    self._read(shared, left_s)
                else:
                    woken.get()
            finally:
                reading.release()
        else:
            with suppress(Empty):
                woken.get(timeout=min(left_s, threading.TIMEOUT_MAX))

    def _read(self, shared: SharedConnection, left_s: float) -> None:
        if self._poll(shared, select.POLLIN, left_s):
            with self._lock:
                shared.receive()

    def _poll(self, shared: SharedConnection, event: int, left_s: float) -> bool:
        """Wait briefly, and return whether the socket is ready.

        If it is not, and the node's process is found to be stopped, end the connection.
        """
        poll = select.poll()
        poll.register(shared.fd, event)
        if poll.poll(min(PROCESS_CHECK_S, left_s) * 1000):
            return True
        if reason := silence(shared.node_pid, 0.0, None):
            with self._lock:
                shared.end(reason)
        return False


class _OnLoop:
    """The connection of one event loop, which watches the socket only while a call is open.

    This keeps no reference to the loop, so a loop that is dropped without being closed can be
    freed.
    """

    def __init__(self, shared: SharedConnection) -> None:
        self.shared = shared
        self._will_send = False

    async def ask(self, verb: str, args: Mapping[str, object], within_s: float) -> Iterator[Any]:
        shared, loop = self.shared, asyncio.get_running_loop()
        woken = loop.create_future()

        def wake() -> None:
            if not woken.done():
                woken.set_result(None)

        call = shared.begin(verb, args, wake)
        if shared.callers == 1:
            loop.add_reader(shared.fd, shared.receive)
        self._send_soon(loop)
        timer = loop.call_later(within_s, wake)
        try:
            await woken
        finally:
            timer.cancel()
            if shared.callers == 1:
                loop.remove_reader(shared.fd)
                loop.remove_writer(shared.fd)
            shared.leave(call)
            if not (call.has_ended or loop.is_closed()):
                self._send_soon(loop)
        return _reply(shared, call, within_s)

    def _send_soon(self, loop: asyncio.AbstractEventLoop) -> None:
        """The calls that begin in one pass of the loop share a write."""
        if not self._will_send:
            self._will_send = True
            loop.call_soon(self._send)

    def _send(self) -> None:
        self._will_send = False
        if not self.shared.send() and self.shared.callers:
            asyncio.get_running_loop().add_writer(self.shared.fd, self._send_rest)

    def _send_rest(self) -> None:
        if self.shared.send():
            asyncio.get_running_loop().remove_writer(self.shared.fd)


def _reply(shared: SharedConnection, call: OpenCall, within_s: float) -> Iterator[Any]:
    """Yield the rows that have come, and then raise if the reply is incomplete."""
    return map(json.loads, checked_rows(shared.node_pid, _lines(shared, call, within_s)))


def _lines(shared: SharedConnection, call: OpenCall, within_s: float) -> Iterator[bytes]:
    yield from call.lines
    if not call.has_ended:
        raise NoAnswer(silence(shared.node_pid, math.inf, within_s))
    if call.broken:
        raise NoAnswer(call.broken)
