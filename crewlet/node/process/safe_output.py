"""Standard streams whose failure cannot break a running node.

A closed terminal, a pipe without a reader and a log file on a full disk all make writes raise. The
exception would surface in the actor that logs, or in the handler that prints.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TextIO, cast


class _SafeStream:
    """A text stream that discards what it cannot write."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        with contextlib.suppress(OSError):
            self._stream.write(text)
        return len(text)

    def flush(self) -> None:
        with contextlib.suppress(OSError):
            self._stream.flush()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


@contextlib.contextmanager
def safe_output() -> Iterator[None]:
    """Ignore write errors of `sys.stdout` and `sys.stderr` during the block."""
    streams = sys.stdout, sys.stderr
    sys.stdout, sys.stderr = (cast("TextIO", _SafeStream(stream)) for stream in streams)
    try:
        yield
    finally:
        sys.stdout, sys.stderr = streams
        for stream in streams:
            _flush_or_discard(stream)


def _flush_or_discard(stream: TextIO) -> None:
    """Python exits with 120 if its last flush fails, so send unwritable text to /dev/null."""
    try:
        stream.flush()
    except OSError:
        with Path(os.devnull).open("wb") as null:
            os.dup2(null.fileno(), stream.fileno())
