"""Ports for servers that must know their port before they start, or keep it across a restart."""

import itertools
import os
import socket
from collections import deque

PORTS = range(20_000, 32_000)
"""Below the range from which the kernel picks ports for `bind(0)` and for outgoing connections."""

KEPT = 100
"""A process keeps this many reservations, so that it does not run out of descriptors."""

_candidates = itertools.islice(itertools.cycle(PORTS), os.getpid() * KEPT % len(PORTS), None)
_reservations: deque[socket.socket] = deque()


def free_ports(number: int) -> list[int]:
    """Return TCP ports that neither the kernel nor another test process hands out."""
    unused = filter(_reserve, itertools.islice(_candidates, len(PORTS)))
    ports = list(itertools.islice(unused, number))
    assert len(ports) == number, f"no free port in {PORTS}"
    return ports


def _reserve(port: int) -> bool:
    """The UDP port of the same number is the lock between processes."""
    lock = socket.socket(type=socket.SOCK_DGRAM)
    try:
        lock.bind(("127.0.0.1", port))
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
    except OSError:
        lock.close()
        return False
    _reservations.append(lock)
    if len(_reservations) > KEPT:
        _reservations.popleft().close()
    return True
