"""Makes every Python with this folder on its PYTHONPATH look like one on macOS.

The names of Linux are removed, and the calls of macOS are answered from their Linux counterparts.
"""

import errno
import fcntl
import os
import socket
import struct
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3]))

from actors import syscalls

syscalls.MACOS = True
syscalls.BOOT_ID = "/no/proc/here"
SO_PEERCRED, real_fcntl = socket.SO_PEERCRED, fcntl.fcntl
del socket.SO_PEERCRED, socket.SOCK_NONBLOCK, socket.SOCK_CLOEXEC, os.O_PATH


def getsockopt(self, level, option, *size):
    real = super(socket.socket, self).getsockopt
    if (level, option) == (socket.SOL_SOCKET, SO_PEERCRED):
        raise OSError(errno.ENOPROTOOPT, "Protocol not available")
    if self.family != socket.AF_UNIX or level != 0:
        return real(level, option, *size)
    pid, uid, gid = struct.unpack("3i", real(socket.SOL_SOCKET, SO_PEERCRED, 12))
    return {1: struct.pack("IIh16I", 0, uid, 1, gid, *[0] * 15), 2: pid}[option]


def with_short_address(name):
    def call(self, address):
        if isinstance(address, str) and (len(address) > 103 or address.startswith("/proc/")):
            raise OSError("AF_UNIX path too long, or in /proc")
        return getattr(super(socket.socket, self), name)(address)

    return call


socket.socket.getsockopt = getsockopt
socket.socket.bind = with_short_address("bind")
socket.socket.connect = with_short_address("connect")
fcntl.fcntl = lambda fd, command, *rest: (
    os.fsync(fd) if command == 51 else real_fcntl(fd, command, *rest)
)
