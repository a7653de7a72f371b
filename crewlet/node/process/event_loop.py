"""The event loop of a node that owns its process. An embedded node runs on its host's loop."""

import asyncio
import contextlib
import os
import threading
from asyncio import unix_events
from typing import Any, Final

import uvloop

from crewlet.errors import ConfigError

VARIABLE: Final = "CREWLET_EVENT_LOOP"


class _Loop(uvloop.Loop):
    """uvloop, but with asyncio's way of starting child processes, on which handlers rely.

    uvloop's own children get sockets instead of pipes, so they cannot open `/dev/stdout`. It also
    lacks arguments such as `process_group` and `user`.
    """

    subprocess_exec: Any = asyncio.BaseEventLoop.subprocess_exec
    subprocess_shell: Any = asyncio.BaseEventLoop.subprocess_shell
    _debug = False

    async def _make_subprocess_transport(self, *args: Any, **options: Any) -> Any:
        started = self.create_future()
        kind = unix_events._UnixSubprocessTransport  # type: ignore[attr-defined]
        transport = kind(self, *args, waiter=started, **options)
        threading.Thread(target=self._wait_for, args=(transport,), daemon=True).start()
        try:
            await started
        except BaseException:
            transport.close()
            await transport._wait()
            raise
        return transport

    def _wait_for(self, transport: Any) -> None:
        """In a thread: wait until the child exits, and report its exit code to the loop."""
        try:
            code = os.waitstatus_to_exitcode(os.waitpid(transport.get_pid(), 0)[1])
        except ChildProcessError:  # reaped elsewhere; asyncio reports the same code
            code = 255
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self.call_soon_threadsafe(transport._process_exited, code)


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Return uvloop, which runs callbacks, timers and sockets in C.

    CREWLET_EVENT_LOOP=asyncio chooses the standard loop, for libraries that patch it. Any other
    value than these two raises ConfigError.
    """
    match os.environ.get(VARIABLE) or "uvloop":
        case "uvloop":
            return _Loop()
        case "asyncio":
            return asyncio.new_event_loop()
        case other:
            raise ConfigError(f"{VARIABLE} is {other!r}: set it to uvloop or asyncio, or unset it")
