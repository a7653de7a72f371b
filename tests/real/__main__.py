"""Installs the parts, then runs pytest in a network namespace that has only loopback.

python -m tests.real [FILES AND OPTIONS OF PYTEST]
"""

import fcntl
import os
import socket
import struct
import subprocess
import sys

from tests.real.parts import FOLDER, PARTS, ROOT, install_all

SIOCSIFFLAGS, IFF_UP = 0x8914, 1
UNSHARE = ["unshare", "-n"] if os.getuid() == 0 else ["unshare", "-rn"]
ALL_FILES = "testpaths=tests/real/test_*.py"
"""The default is left to pytest, which alone can tell a file to run from an option's value."""
PYTEST = [sys.executable, "-m", "pytest", "--timeout=900", "-rs", "-o", ALL_FILES]


def bring_up_loopback():
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def inside(uid, gid, *arguments):
    bring_up_loopback()
    env = {key: value for key, value in os.environ.items() if not key.lower().endswith("_proxy")}
    env["PATH"] = os.pathsep.join([str(FOLDER / "node/bin"), env["PATH"]])
    # `unshare -r` made the user root, which Gitea and Claude Code refuse.
    as_user = [] if uid == "0" else ["unshare", f"--map-user={uid}", f"--map-group={gid}"]
    command = [*as_user, *PYTEST, *arguments]
    os.execvpe(command[0], command, env)


def main(arguments):
    if subprocess.run([*UNSHARE, "true"]).returncode:
        sys.exit("`unshare -n` cannot create a network namespace here; allow user namespaces")
    missing = install_all(PARTS)
    user = [str(os.getuid()), str(os.getgid())]
    command = [*UNSHARE, sys.executable, "-m", "tests.real", "--inside", *user, *arguments]
    code = subprocess.run(command, cwd=ROOT).returncode
    print(*missing or [f"all {len(PARTS)} parts are installed in {FOLDER}"], sep="\n")
    return code


if __name__ == "__main__":
    sys.exit(inside(*sys.argv[2:]) if sys.argv[1:2] == ["--inside"] else main(sys.argv[1:]))
