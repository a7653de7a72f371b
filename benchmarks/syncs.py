"""Runs nats-server and PostgreSQL under strace, to count their syncs or to slow them down."""

import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from unittest.mock import patch

from crewlet.broker.server.files import PROGRAM_VARIABLE, find_program

STRACE: Final = ("strace", "-D", "-f", "-qq", "--seccomp-bpf")
"""With -D the server keeps its process id, and only the traced calls stop it."""

SYNC: Final = re.compile(r"\bf(data)?sync\(|O_SYNC")


def missing() -> str:
    """Why syncs cannot be traced here; empty if they can."""
    return "" if shutil.which("strace") else "no strace on the PATH"


@contextmanager
def counted() -> Iterator[Callable[[], int]]:
    """Yield a function that returns the syncs of the servers started in the block, so far."""
    with tempfile.NamedTemporaryFile() as calls:
        with _traced(("-A", "-o", calls.name, "-e", "trace=fsync,fdatasync,openat")):
            yield lambda: len(SYNC.findall(Path(calls.name).read_text(errors="replace")))


@contextmanager
def slowed(by_s: float) -> Iterator[None]:
    """Delay each sync of the servers that are started in the block."""
    delay = f"inject=fsync,fdatasync:delay_exit={round(by_s * 1e6)}"
    with _traced(("-o", os.devnull, "-e", "trace=fsync,fdatasync", "-e", delay)):
        yield


@contextmanager
def _traced(options: Sequence[str]) -> Iterator[None]:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)  # PostgreSQL may run as another user
        programs = {"nats-server": find_program(), "postgres": shutil.which("postgres")}
        for script, program in programs.items():
            if program is not None:
                command = shlex.join((*STRACE, *options, str(program)))
                (folder / script).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
                (folder / script).chmod(0o755)
        path = f"{folder}{os.pathsep}{os.environ['PATH']}"
        with patch.dict(os.environ, {PROGRAM_VARIABLE: str(folder / "nats-server"), "PATH": path}):
            yield
