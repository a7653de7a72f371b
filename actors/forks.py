"""Keeps a node's locks, listeners and pipes out of the children that its host forks.

A child that runs no other program, such as a worker of `multiprocessing`, inherits every open file.
It can outlive the node, and would then keep the next one from starting.
"""

import os
from contextlib import suppress
from typing import Final, Protocol
from weakref import WeakSet


class _File(Protocol):
    def fileno(self) -> int: ...


_files: Final = WeakSet[_File]()


def drop_at_fork(file: _File) -> None:
    """Keep the file or socket from forked children. To pass it to a program, pass a duplicate:
    uvloop runs the hooks of a fork for each program that it starts."""
    _files.add(file)


def _drop() -> None:
    # The number stays in use, because the child's copy of the object may still close it.
    null = os.open(os.devnull, os.O_RDWR)
    for file in _files:
        with suppress(OSError, ValueError):  # it is closed
            os.dup2(null, file.fileno(), inheritable=False)
    os.close(null)
    _files.clear()


os.register_at_fork(after_in_child=_drop)
