"""Chooses the port of a gateway, and lists the node's ports for a sandbox that shares loopback.

The gateway is the way out of a turn's sandbox.
"""

import errno
import secrets
import socket
from contextlib import suppress
from typing import Final

import psutil

from actors import syscalls

ON_MACOS: Final = range(19_200, 19_456)
"""The ports that gateways use on macOS.

A sandbox's profile cannot change, so it must know the ports of the gateways that open after it.
"""


def gateway_listener(backlog: int) -> socket.socket:
    """Return a socket that listens on a free port of the loopback. Raises OSError."""
    if not syscalls.MACOS:
        return socket.create_server(("127.0.0.1", 0), backlog=backlog)
    for port in secrets.SystemRandom().sample(ON_MACOS, len(ON_MACOS)):
        with suppress(OSError):
            return socket.create_server(("127.0.0.1", port), backlog=backlog)
    raise OSError(errno.EAGAIN, f"no port from {ON_MACOS[0]} to {ON_MACOS[-1]} is free")


def own_ports() -> set[int]:
    """The ports of the node, of its children, such as the broker, and of every gateway."""
    node = psutil.Process()
    sockets = node.net_connections("tcp")
    for child in node.children():
        with suppress(psutil.NoSuchProcess, psutil.AccessDenied):  # it is ending
            sockets += child.net_connections("tcp")
    return {*ON_MACOS, *(one.laddr.port for one in sockets if one.status == psutil.CONN_LISTEN)}
