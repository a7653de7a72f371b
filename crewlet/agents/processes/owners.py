"""Knows which turn started a process, by its ancestors and its session.

An environment variable would not do, because a process can change its own.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import psutil

_turns: dict[int, str] = {}


@contextmanager
def owned_by(turn_id: str, pid: int) -> Iterator[None]:
    """Record the leader of a turn's session while it runs."""
    _turns[pid] = turn_id
    try:
        yield
    finally:
        _turns.pop(pid, None)


def has_process(turn_id: str) -> bool:
    return turn_id in _turns.values()


def turn_of(pid: int) -> str:
    """Return the turn of the process's nearest recorded ancestor or session, or ''."""
    with suppress(OSError, psutil.Error):
        process = psutil.Process(pid)
        for one in (process, *process.parents()):
            if found := _turns.get(one.pid) or _turns.get(os.getsid(one.pid)):
                return found
    return ""
