"""Runs a command under the restrictions of a systemd unit, without systemd.

    python confined.py UNIT COMMAND...

It rebuilds, after systemd.exec(5), the settings that can break a sandbox or a program: the system
call filters, the mounts over /proc, and a user without capabilities.
"""

import ctypes
import errno
import os
import socket
import subprocess
import sys
from pathlib import Path

ALLOW, KILL, ERRNO = 0x7FFF0000, 0x80000000, 0x00050000
EQUAL, MASKED_EQUAL = 4, 7
NAMESPACES = {
    "mnt": 0x00020000,
    "cgroup": 0x02000000,
    "uts": 0x04000000,
    "ipc": 0x08000000,
    "user": 0x10000000,
    "pid": 0x20000000,
    "net": 0x40000000,
}
COVERED = {
    "ProtectKernelTunables": "/proc/sys",
    "ProtectKernelLogs": "/proc/kmsg",
    "ProtectHostname": "/proc/sys/kernel/hostname",
}
USER = 1000

libc = ctypes.CDLL(None, use_errno=True)
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p


class Comparison(ctypes.Structure):
    _fields_ = (
        ("argument", ctypes.c_uint),
        ("operator", ctypes.c_int),
        ("a", ctypes.c_uint64),
        ("b", ctypes.c_uint64),
    )


def settings_of(unit):
    lines = (line for line in Path(unit).read_text().splitlines() if not line.startswith("#"))
    return dict(line.split("=", 1) for line in lines if "=" in line)


def calls_in(names):
    """Expand groups such as @mount with the lists of the installed systemd."""
    listing = subprocess.check_output(["systemd-analyze", "syscall-filter"], stderr=subprocess.PIPE)
    groups, names, found = {}, list(names), set()
    for line in listing.decode().splitlines():
        if line.startswith("@"):
            members = groups[line.strip()] = []
        elif line.startswith(" ") and not line.strip().startswith("#"):
            members.append(line.strip())
    for name in names:
        names.extend(groups[name]) if name.startswith("@") else found.add(name)
    return found


def load(default, rules):
    """A rule is an action, a call's name and, optionally, a test of its first argument."""
    context = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint32(default)))
    for action, name, *test in rules:
        if (number := seccomp.seccomp_syscall_resolve_name(name.encode())) >= 0:
            tests = ctypes.byref(Comparison(0, *test)) if test else None
            added = (context, ctypes.c_uint32(action), number, int(bool(test)), tests)
            assert seccomp.seccomp_rule_add_array(*added) == 0, name
    assert seccomp.seccomp_load(context) == 0  # it also sets NoNewPrivileges


def refusals(unit):
    families = {getattr(socket, name) for name in unit["RestrictAddressFamilies"].split()}
    for family in set(range(64)) - families:
        yield ERRNO | errno.EAFNOSUPPORT, "socket", EQUAL, family
    # A filter cannot read the arguments of these two calls, so they look unimplemented.
    yield ERRNO | errno.ENOSYS, "clone3"
    if unit.get("RestrictSUIDSGID") == "yes":
        yield ERRNO | errno.ENOSYS, "openat2"
    for name in NAMESPACES.keys() - set(unit["RestrictNamespaces"].split()):
        for call in ("clone", "unshare"):
            yield ERRNO | errno.EPERM, call, MASKED_EQUAL, NAMESPACES[name], NAMESPACES[name]


def filter_calls(unit, allowed):
    load(ALLOW, refusals(unit))
    error = unit.get("SystemCallErrorNumber")
    load(ERRNO | getattr(errno, error) if error else KILL, [(ALLOW, name) for name in allowed])


def become(user, more=0):
    uid, gid = os.getuid(), os.getgid()
    assert libc.unshare(NAMESPACES["user"] | more) == 0, os.strerror(ctypes.get_errno())
    maps = {"setgroups": "deny", "uid_map": f"{user} {uid} 1", "gid_map": f"{user} {gid} 1"}
    for name, text in maps.items():
        Path("/proc/self", name).write_text(text)


def main(path, *command):
    unit = settings_of(path)
    allowed = calls_in(unit["SystemCallFilter"].split())
    become(0, NAMESPACES["mnt"])
    for setting, covered in COVERED.items():
        if unit.get(setting) == "yes":
            subprocess.run(["mount", "--bind", covered, covered], check=True)
    become(USER)
    filter_calls(unit, allowed)
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(*sys.argv[1:])
