"""Makes sure that a command's process group dies with the node, and counts what is left in it."""

import asyncio
import os
import subprocess
from contextlib import suppress
from typing import Final

import psutil

from actors.forks import drop_at_fork

IDLE_GRACE_S: Final = 0.5
"""How long a process gets to leave the group after the command has exited."""

BUSY_GRACE_S: Final = 5.0
"""The same for a process that is still computing or loading, as it does on its way to `setsid`."""

_FIRST_POLL_S: Final = 0.001
_POLL_S: Final = 0.02
_BUSY: Final = (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP)
_GUARD: Final = 'read -r group || exit; read -r _; kill -s KILL -- "-$group"'
"""The guard's script: read the group's id, wait until stdin closes, and kill the group."""


class GroupGuard:
    """A shell that kills the group when its stdin closes, which happens if the node dies.

    PR_SET_PDEATHSIG would need a `preexec_fn`, which can deadlock in a process with threads. On a
    system without /bin/sh there is no guard. `start_gate` holds the program back until `watch`.
    """

    def __init__(self) -> None:
        self._shell: subprocess.Popen[bytes] | None = None
        with suppress(FileNotFoundError):
            self._shell = subprocess.Popen(
                ("/bin/sh", "-c", _GUARD, "crewlet-guard"),
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env={},
                cwd="/",
                start_new_session=True,
            )
            assert self._shell.stdin is not None
            drop_at_fork(self._shell.stdin)

    def watch(self, group: int) -> None:
        if self._shell is not None and self._shell.stdin is not None:
            with suppress(BrokenPipeError):
                self._shell.stdin.write(b"%d\n" % group)

    def dismiss(self) -> None:
        """End the guard without a signal to the group, whose id may soon be reused."""
        shell = self._shell
        self._shell = None
        if shell is not None:
            with shell:  # closes the pipe and reaps the shell
                shell.kill()


async def left_in(group: int) -> int:
    """Give the group's processes time to end or detach, and return how many are left."""
    loop = asyncio.get_running_loop()
    started = loop.time()
    earlier_states = [psutil.STATUS_RUNNING]
    while _exists(group):
        known = set(psutil.pids())
        states = _states(group)
        if not states and known.issuperset(psutil.pids()):
            return 0  # only zombies are left (bwrap leaves one), and nothing was forked meanwhile
        waited_s = loop.time() - started
        # The last two scans both count, because one can miss a process that is forked meanwhile.
        busy = any(state in _BUSY for state in earlier_states + states)
        if not (earlier_states or states) or waited_s >= (BUSY_GRACE_S if busy else IDLE_GRACE_S):
            return len(states)
        earlier_states = states
        await asyncio.sleep(min(_FIRST_POLL_S + waited_s, _POLL_S) if states else _POLL_S)
    return 0


def _exists(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except ProcessLookupError, PermissionError:
        return False
    return True


def _states(group: int) -> list[str]:
    """Return the status of each process in the group, without zombies."""
    states: list[str] = []
    for pid in psutil.pids():
        with suppress(OSError, psutil.Error):
            if os.getpgid(pid) == group:
                states.append(psutil.Process(pid).status())
    return [state for state in states if state != psutil.STATUS_ZOMBIE]
