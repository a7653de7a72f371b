"""Runs a process to its end, with limited time and output. It dies with the node."""

import asyncio
import signal
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from crewlet.agents.processes.process import TERM_GRACE_S, ChildProcess
from crewlet.agents.processes.stderr import LineSplitter


class ProcessResult(Struct, frozen=True, kw_only=True):
    """How a process has ended, and what was kept of its output.

    - `code` is its exit code, or None if it was stopped or ran out of time.
    - `stdout` is the beginning of its standard output, and `tail` is the end.
    - `dropped` counts the bytes between those two, which were not kept.
    - `stderr` has the last lines of its standard error.
    - `messages` has both the first and the last lines of its standard error.
    """

    code: int | None
    stdout: bytes
    dropped: int
    tail: bytes
    stderr: str
    messages: tuple[str, ...] = ()


class KeptChild(ChildProcess):
    """A child process of whose output only the first `head` and last `tail` bytes are kept."""

    def __init__(self, head: int = 0, tail: int = 0) -> None:
        self._first_messages: list[str] = []
        super().__init__(head, LineSplitter(self._first_messages.append))
        self.tail = bytearray()
        self.dropped = 0
        self._tail_bytes = tail

    def keep(self, head: int, tail: int) -> None:
        self._most = head
        self._tail_bytes = tail

    def messages(self) -> tuple[str, ...]:
        later = list(self.stderr.tail)[-self.stderr.dropped :] if self.stderr.dropped else []
        return (*self._first_messages, *later)

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        before = len(self.stdout)
        super().pipe_data_received(fd, data)
        if fd == 1:
            self.tail += data[len(self.stdout) - before :]
            excess = max(0, len(self.tail) - self._tail_bytes)
            del self.tail[:excess]
            self.dropped += excess


async def run_process(
    argv: Sequence[str],
    variables: Mapping[str, str],
    folder: Path,
    *,
    timeout_s: float,
    head: int,
    tail: int = 0,
    stdin: bytes = b"",
    stop: asyncio.Future[None] | None = None,
    started: KeptChild | None = None,
) -> ProcessResult:
    """Run `argv` in `folder`, until it exits, `timeout_s` has passed or `stop` is done.

    The first `head` and the last `tail` bytes of its standard output are kept. Its process group
    ends with it. Pass `started` if the process runs already, and waits for its `stdin`.

    Raises OSError or ValueError if it cannot start.
    """
    child = started or KeptChild()
    child.keep(head, tail)
    if started is None:
        await child.start(argv, variables, folder)
    try:
        child.write(stdin)
        try:
            exited = await child.exited(timeout_s, stop)
        finally:
            # SIGTERM comes first, so that git removes its lock files.
            for number in (signal.SIGTERM, signal.SIGKILL):
                if child.exit_code is None:
                    child.kill(number)
                    await child.exited(TERM_GRACE_S)
        await child.finish()
    finally:
        child.close()
    return ProcessResult(
        code=child.exit_code if exited else None,
        stdout=bytes(child.stdout),
        dropped=child.dropped,
        tail=bytes(child.tail),
        stderr="\n".join(child.stderr.tail),
        messages=child.messages(),
    )
