"""The limits on a command that `init` writes, and that `doctor` advises for an older file."""

from __future__ import annotations

from typing import Final

import psutil

from actors import syscalls

PROCESSES: Final = 4096
"""Threads count too, and a browser or a Java build has hundreds."""


def proposed_limits() -> dict[str, int]:
    """Return the keys of `workspace`. There are none where the sandbox cannot enforce them."""
    if syscalls.MACOS:
        return {}
    half_mb = psutil.virtual_memory().total // 2**21
    return {"memory_mb": max(1, round(half_mb / 512)) * 512, "processes": PROCESSES}
