"""Computes the default memory limit of an agent's command: half of what the node may use.

In a container, the node may use only its cgroup's limit, which can be far below the machine's.
"""

import functools
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil

ROUNDED_TO_MB: Final = 512


@functools.cache
def half_of_the_memory_mb(root: Path = Path("/")) -> int:
    """Return half of the memory of the machine or of the node's cgroup, whichever is smaller."""
    total: int = psutil.virtual_memory().total
    half_mb = min([total, *_limits_of_cgroups(root)]) // 2 // 2**20
    return half_mb if half_mb < ROUNDED_TO_MB else round(half_mb / ROUNDED_TO_MB) * ROUNDED_TO_MB


def _limits_of_cgroups(root: Path) -> Iterator[int]:
    """Yield the memory limit in bytes of the node's cgroup and of each one above it.

    It reads both cgroup v1 (the controller `memory`) and v2 (no controller). The root counts too,
    because that is where a container sees its own limit.
    """
    lines = []
    with suppress(OSError):
        lines = (root / "proc/self/cgroup").read_text().splitlines()
    for line in lines:
        _, controllers, group = line.split(":", 2)
        if controllers not in ("", "memory"):
            continue
        name = "memory.limit_in_bytes" if controllers else "memory.max"
        below = Path(group.lstrip("/"))
        for folder in (below, *below.parents):
            with suppress(OSError, ValueError):  # "max" means no limit
                yield int((root / "sys/fs/cgroup" / controllers / folder / name).read_text())
