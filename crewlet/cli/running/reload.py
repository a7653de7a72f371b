"""`crewlet up --reload`: runs the node in a child process, and restarts it when a file changes."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.exits import OK, USAGE, Failed
from crewlet.cli.common.terminal import visible

POLL_S: Final = 0.5
MAX_ENTRIES: Final = 20_000
"""Files and folders that are looked at in each poll."""

_SKIPPED: Final = ("node_modules", "__pycache__", "site-packages")


def stamps(folder: Path, files: Sequence[Path], data: Path) -> dict[Path, tuple[int, int]]:
    """Return the time and size of `files` and of the Python files below `folder`."""
    entries = list(islice(_entries(folder, data.resolve()), MAX_ENTRIES + 1))
    if len(entries) > MAX_ENTRIES:
        raise Failed(
            f"--reload watches at most {MAX_ENTRIES:,} files, and {folder.resolve()} has more; "
            "put the company file into a folder of its own",
            USAGE,
        )
    by_path = {}
    for path in (*files, *(Path(one) for one in entries if one.endswith(".py"))):
        with suppress(OSError):  # an editor may be replacing it
            stat = path.stat()
            by_path[path] = stat.st_mtime_ns, stat.st_size
    return by_path


def _entries(folder: Path, data: Path) -> Iterator[str]:
    """Yield the folders and files below `folder`, but not hidden ones or installed packages.

    The `data` folder is left out too: the agents' edits in it must not restart the node.
    """
    for root, folders, files in os.walk(folder):
        yield root
        if "pyvenv.cfg" in files and Path(root) != folder:
            folders.clear()
        folders[:] = [
            name
            for name in folders
            if name[0] != "." and name not in _SKIPPED and Path(root, name).resolve() != data
        ]
        yield from (f"{root}/{name}" for name in files if name[0] != ".")


class Reloader:
    """`arguments` are those of `crewlet`. The first of `files` is the company file."""

    def __init__(self, arguments: Sequence[str], files: Sequence[Path], data: Path) -> None:
        # -P: a module in the working folder must not hide one of crewlet's.
        self._command = [sys.executable, "-P", "-m", "crewlet", *arguments]
        self._watched = files[0].parent, files, data
        self._child: subprocess.Popen[bytes] | None = None
        self._stopped = False

    def run(self) -> int:
        """Run the node until a signal or a drain stops it, and return its last exit code.

        A node that has failed starts again at the next change of a file.
        """
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, self._pass_on)
        code = OK
        while not self._stopped:
            before = stamps(*self._watched)
            # Its own session, so that it gets a terminal's Ctrl-C only once, from here.
            child = self._child = subprocess.Popen(self._command, start_new_session=True)
            try:
                if changed := self._next_change(child, before):
                    _say(f"{changed} has changed; restarting")
            finally:
                if not self._stopped:
                    child.terminate()
                code = child.wait()
        return code if code >= 0 else 128 - code

    def _next_change(
        self, child: subprocess.Popen[bytes], before: dict[Path, tuple[int, int]]
    ) -> Path | None:
        """Wait for a file that differs from the stamps `before`. None if it is time to stop."""
        while not self._stopped:
            was_running = child.returncode is None
            if child.poll() == OK:  # by `crewlet drain`
                self._stopped = True
            elif was_running and child.returncode is not None:
                _say("the node has ended; it starts again when a file changes")
            if changed := stamps(*self._watched).items() ^ before.items():
                return min(changed)[0]
            threading.Event().wait(POLL_S)
        return None

    def _pass_on(self, number: int, _: object) -> None:
        self._stopped = True
        if self._child is not None:
            self._child.send_signal(number)


def _say(text: str) -> None:
    click.echo(f"crewlet: {visible(text)}", err=True)
