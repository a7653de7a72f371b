"""Writes to standard output completely, including to slow and non-blocking pipes."""

import os
import sys

from actors.syscalls import wait_until_writable
from crewlet.cli.common.terminal import is_rich


def descriptor() -> int | None:
    """Return the descriptor of standard output, or None if it has none (a test's buffer)."""
    try:
        return sys.stdout.fileno()
    except OSError, ValueError:
        return None


def write(data: bytes) -> None:
    """Write all bytes, waiting for a slow reader. Raise BrokenPipeError if the pipe is closed.

    Python's text layer can stop after a partial write on a non-blocking pipe, and with
    PYTHONUNBUFFERED on any pipe.
    """
    sys.stdout.flush()
    fd = descriptor()
    if fd is None:
        sys.stdout.buffer.write(data)
        return
    view = memoryview(data)
    while view:
        try:
            view = view[os.write(fd, view) :]
        except BlockingIOError:
            wait_until_writable(fd)


def write_text(text: str) -> None:
    """Write text in the terminal's encoding, escaping characters that it cannot encode."""
    write(text.encode(sys.stdout.encoding or "utf-8", "backslashreplace"))


def rich_here() -> bool:
    """Whether standard output is a terminal that supports colours."""
    return is_rich(sys.stdout, os.environ)
