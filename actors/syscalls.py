"""The system calls that differ between Linux and macOS.

`crewlet mcp` imports this module, so it imports little. The numbers for macOS are those of
<sys/un.h> and <sys/ucred.h>, which Python does not name.
"""

import errno
import fcntl
import os
import select
import socket
import stat
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

MACOS: bool = sys.platform == "darwin"

CREDENTIALS: Final = "3i"
"""SO_PEERCRED: pid, uid and gid, as of the client's connect or the server's listen."""

BOOT_ID: Final = "/proc/sys/kernel/random/boot_id"

_SOL_LOCAL = 0
_LOCAL_PEERCRED = 1
_LOCAL_PEERPID = 2
_XUCRED_BYTES: Final = 76
_NO_PROCESS: Final = 2**31 - 1
_F_FULLFSYNC: Final = 51
_ADDRESS_BYTES: Final = 103
_OPEN_FILES: Final = 10_240
"""OPEN_MAX of macOS, whose default limit is 256."""


def peer_uid(connection: socket.socket) -> int:
    """Return the user at the other end of a Unix socket."""
    if MACOS:  # struct xucred starts with its version and the uid
        value = connection.getsockopt(_SOL_LOCAL, _LOCAL_PEERCRED, _XUCRED_BYTES)
        return int(struct.unpack_from("2I", value)[1])
    return _credentials(connection)[1]


def peer_pid(connection: socket.socket) -> int:
    """Return the peer's pid, or 0 if it is in a PID namespace that this process cannot see."""
    if MACOS:
        try:
            return connection.getsockopt(_SOL_LOCAL, _LOCAL_PEERPID)
        except OSError:  # the peer has closed the connection; callers distrust one that is gone
            return _NO_PROCESS
    return _credentials(connection)[0]


def _credentials(connection: socket.socket) -> tuple[int, ...]:
    size = struct.calcsize(CREDENTIALS)
    value = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, size)
    return struct.unpack(CREDENTIALS, value)


def is_stopped(pid: int) -> bool:
    """True if the process is stopped (SIGSTOP, Ctrl-Z). False if that is unknown."""
    import psutil

    try:
        return pid > 0 and psutil.Process(pid).status() == psutil.STATUS_STOPPED
    except OSError, psutil.Error:
        return False


def shares_pid_namespace(pid: int) -> bool:
    """True if the process is in this one's PID namespace. False if that is unknown, as on macOS."""
    try:
        own = os.readlink("/proc/self/ns/pid")  # noqa: PTH115
        return os.readlink(f"/proc/{pid}/ns/pid") == own  # noqa: PTH115
    except OSError:
        return False


@contextmanager
def short_address(path: str) -> Iterator[str]:
    """Yield a short address of a Unix socket's path, because `bind` takes only about 100 bytes.

    On Linux it goes through a descriptor of the folder, and on macOS through a temporary link.
    """
    folder, name = os.path.split(path)
    if not MACOS:
        descriptor = os.open(folder or ".", os.O_PATH | os.O_DIRECTORY)
        try:
            yield f"/proc/self/fd/{descriptor}/{name}"
        finally:
            os.close(descriptor)
    elif len(os.fsencode(path)) <= _ADDRESS_BYTES:
        yield path
    else:
        import tempfile
        from pathlib import Path

        # A sandbox may write only to its TMPDIR, which is short.
        fits = len(os.fsencode(tempfile.gettempdir() + name)) + 16 <= _ADDRESS_BYTES
        with tempfile.TemporaryDirectory(dir=None if fits else "/tmp") as private:  # noqa: S108
            Path(private, "d").symlink_to(Path(folder).absolute())
            yield f"{private}/d/{name}"


def flush_to_disk(descriptor: int) -> None:
    """Like `os.fsync`, which on macOS leaves the data in the drive's cache."""
    if MACOS:
        try:
            fcntl.fcntl(descriptor, _F_FULLFSYNC)
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY):  # a network share
                raise
        else:
            return
    os.fsync(descriptor)


def flush_file_system(descriptor: int) -> None:
    """Flush all files of the descriptor's file system. macOS can only flush all file systems."""
    import ctypes

    if MACOS:
        os.sync()
        flush_to_disk(descriptor)
    elif ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def boot_id() -> str:
    """Return what names this boot of this host, or '' if it is unknown."""
    import subprocess

    with suppress(OSError, subprocess.SubprocessError):
        if MACOS:
            argv = ("/usr/sbin/sysctl", "-n", "kern.bootsessionuuid")
            return subprocess.check_output(argv, text=True, timeout=5).strip()
        with open(BOOT_ID) as file:  # noqa: PTH123
            return file.read().strip()
    return ""


def can_poll(descriptor: int) -> bool:
    """Whether `poll` works on this file. On macOS it rejects terminals and /dev/null."""
    return not (MACOS and stat.S_ISCHR(os.fstat(descriptor).st_mode))


def wait_until_writable(descriptor: int) -> None:
    if can_poll(descriptor):
        poll = select.poll()
        poll.register(descriptor, select.POLLOUT)
        poll.poll()
    else:
        select.select((), (descriptor,), ())


def allow_more_open_files() -> None:
    """Raise the soft limit on macOS, where a few dozen turns would reach it."""
    if MACOS:
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        wanted = _OPEN_FILES if hard == resource.RLIM_INFINITY else min(hard, _OPEN_FILES)
        if 0 <= soft < wanted:
            with suppress(ValueError, OSError):
                resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
