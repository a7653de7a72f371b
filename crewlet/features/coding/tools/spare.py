"""Starts the sandbox for a model's next command in advance, so that the command need not wait.

The spare sandbox starts while the model thinks. It has only a helper that waits for a command on
its stdin, runs it, and ends with it. It is used only if nothing that it depends on has changed.
"""

import asyncio
import os
import signal
import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from actors.tasks import cancel_and_wait
from crewlet.agents.processes.process import TERM_GRACE_S
from crewlet.agents.processes.run import KeptChild


class Recipe(Struct, frozen=True):
    """All that a sandbox depends on. Two equal recipes give equal sandboxes.

    `files` has the device, inode and ctime of each path in `argv`.
    """

    argv: Sequence[str]
    variables: Mapping[str, str]
    folder: Path
    files: list[tuple[int, int, int]]


def recipe_of(
    argv: Sequence[str], variables: Mapping[str, str], folder: Path, writable: Collection[Path]
) -> Recipe:
    """Describe a sandbox, with the identity of each file that its command line names.

    The names alone are not enough, because a mount belongs to a file and not to its name. The
    sandbox hides `.env` with a mount. If an editor then saves `.env` as a new file, a sandbox that
    was started before would show it.
    """
    # The contents of these folders change all the time, so their ctime is ignored.
    often_changed = {"/", "/dev", "/dev/shm", "/proc", "/tmp", tempfile.gettempdir()}  # noqa: S108
    often_changed |= {os.path.realpath(path) for path in writable}
    files = []
    for name in dict.fromkeys(word for word in argv if word.startswith("/")):
        with suppress(OSError):
            found = os.lstat(name)
            files.append(
                (found.st_dev, found.st_ino, 0 if name in often_changed else found.st_ctime_ns)
            )
    return Recipe(argv, variables, folder, files)


class SpareSandbox:
    """At most one waiting sandbox. Its owner must `close` it."""

    def __init__(self) -> None:
        self._waiting: tuple[Recipe, KeptChild, asyncio.Task[bool]] | None = None
        """The sandbox's recipe, its process, and the task that starts it (True on success)."""

    def start(self, recipe: Recipe) -> None:
        """Start a sandbox in the background. Call `take` first, so that none is waiting."""
        child = KeptChild()

        async def starts() -> bool:
            # The next command then starts its own sandbox, and reports the error.
            with suppress(OSError, ValueError):
                await child.start(recipe.argv, recipe.variables, recipe.folder)
                return True
            return False

        self._waiting = (recipe, child, asyncio.create_task(starts()))

    async def take(self, recipe: Recipe) -> KeptChild | None:
        """Hand over the sandbox if it runs and has an equal recipe. Else end it and return None."""
        if self._waiting is not None:
            started_with, child, starting = self._waiting
            if started_with == recipe and await starting and child.exit_code is None:
                self._waiting = None
                return child
        await self.close()
        return None

    async def close(self) -> None:
        if self._waiting is not None:
            _, child, starting = self._waiting
            self._waiting = None
            try:
                await cancel_and_wait(starting)
                if not starting.cancelled() and not starting.exception() and starting.result():
                    # Wait for the exit here. If `child.close` collected the exit code before
                    # asyncio does, asyncio would log a warning.
                    child.kill(signal.SIGKILL)
                    await child.exited(TERM_GRACE_S)
            finally:
                child.close()
