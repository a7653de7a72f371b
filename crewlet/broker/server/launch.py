"""Launcher script that makes the broker die with its parent.

Usage: `launch.py PARENT_PID PROGRAM ARGUMENT...`. A `preexec_fn` could deadlock in a forked copy of
a threaded interpreter. The script runs in an isolated interpreter, so it imports nothing from
crewlet.

macOS has no signal for a parent's death. There the parent holds a pipe to standard input open, and
a shell kills this process group when the pipe closes.
"""

import ctypes
import os
import signal
import stat
import sys

PR_SET_PDEATHSIG = 1


def main() -> None:
    parent, program, *rest = sys.argv[1:]
    os.umask(0o077)
    if stat.S_ISFIFO(os.fstat(0).st_mode):
        import subprocess

        subprocess.Popen(("/bin/sh", "-c", "read -r _; kill -s KILL 0"))
    else:
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != int(parent):
        sys.exit(1)  # the parent died before prctl, so no signal would come
    os.execv(program, [program, *rest])  # noqa: S606


if __name__ == "__main__":
    main()
