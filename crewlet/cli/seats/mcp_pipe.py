"""Connects standard input and output to an MCP socket of the node.

Keep this module's imports light: agent programs give an MCP server little time to start.
"""

import os
import socket
import sys
import threading
from contextlib import suppress

from actors.syscalls import short_address

CHUNK_BYTES = 1 << 16


def pipe(path: str) -> int:
    """Copy bytes both ways until the node closes the connection. Return the exit code."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        try:
            with short_address(path) as address:
                connection.connect(address)
        except OSError as error:
            reason = f"cannot connect to {path} ({error.strerror}): its turn or node has ended"
            print(f"crewlet: {reason}", file=sys.stderr)
            return 3
        threading.Thread(target=_send_input, args=(connection,), daemon=True).start()
        with suppress(ConnectionError):
            while data := connection.recv(CHUNK_BYTES):
                while data:
                    data = data[os.write(1, data) :]
    return 0


def _send_input(connection: socket.socket) -> None:
    with suppress(OSError):
        while data := os.read(0, CHUNK_BYTES):
            connection.sendall(data)
    with suppress(OSError):
        connection.shutdown(socket.SHUT_WR)
