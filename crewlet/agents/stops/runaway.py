"""Ends a command that fills a disk, frees the space, and tells the agent what happened.

The broker stores its data on the same disk. Once that is full, no agent could be asked to clean up.
So each command is watched, and is ended when the free space is down to a reserve and the command
has caused that.
"""

import asyncio
import math
import os
import re
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import structlog

from actors.tasks import Tasks
from crewlet.agents.job import Job
from crewlet.agents.processes.run import run_process
from crewlet.agents.turn_workspace import sandboxed
from crewlet.agents.workspaces import written_files
from crewlet.agents.workspaces.sandbox.seatbelt import temporary_folders
from crewlet.agents.workspaces.sandbox.toolchains import search_path
from crewlet.agents.workspaces.tree import remove_tree
from crewlet.agents.workspaces.written_files import Kind, WrittenFile, size_of, written_since
from crewlet.broker.server.space import MIB, RESERVE_BYTES, Space
from crewlet.errors import SeatBlocked

LOOK_S: Final = 0.05
"""How often the disks are checked. A fast disk fills the whole reserve in about 0.1 s."""

RESERVE_INODES: Final = 1024
"""A disk with this few free inodes counts as having only RESERVE_BYTES free."""
KILLED: Final = 137
"""The exit code that a shell reports after SIGKILL."""

_FILE_CLOCK_LAG_NS: Final = 10_000_000
"""File times come from a coarse clock, so a new file may seem this much older than it is."""
_HISTORY: Final = re.compile(r"\.git/(.*/)?(index$|objects/.*[0-9a-f]{38})")
"""Matches git's index and objects in a checkout."""

log = structlog.get_logger(__name__)


class WatchedCommand:
    """One command. Its caller must end it when `stop` is done.

    After the block, `note` is empty, or tells the agent why the command was ended.
    """

    def __init__(self, job: Job, home: Path, cache: Path | None) -> None:
        self.job = job
        self.cache = cache
        self.checkout = job.workspace.path if job.workspace else None
        self.since_ns = time.time_ns() - _FILE_CLOCK_LAG_NS
        self.note = ""
        self.blamed_bytes = 0
        """The bytes that it has written, once it is ended for that; else 0."""
        self.stop: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        # By folder, the highest free space of its disk since the start or the last `measure`.
        self._most_free = {one: _space(one).free for one in (self.checkout, home, cache) if one}
        self._free_at_start = dict(self._most_free)
        self._measured = math.inf  # the bytes that it had written at the last `measure`

    def end(self) -> None:
        if not self.stop.done():
            self.stop.set_result(None)

    def is_short_of_space(self) -> bool:
        """Whether one of its disks is down to the reserve, and has lost space recently."""
        for folder, most in self._most_free.items():
            space = _space(folder)
            self._most_free[folder] = max(most, space.free)
            # A small loss does not count, or a disk that stays low would be measured at each check.
            if space.low and most - space.free > min(space.reserve // 8, most // 2):
                return True
        return False

    def folders(self) -> list[Path]:
        return [*self._most_free, *temporary_folders(self.job.id)]

    async def measure(self) -> int:
        """Return the bytes that the command has written to disks that are low, if it is to blame.

        It is to blame if it has written over a tenth of the space lost since its start, has kept
        writing since the last measurement, or has written too many files to count. Otherwise this
        returns 0.
        """
        spaces = {folder: _space(folder) for folder in self.folders()}
        low = [folder for folder, space in spaces.items() if space.low]
        files = await asyncio.to_thread(written_since, self.since_ns, low)
        size = size_of(files) + await asyncio.to_thread(written_files.unlinked_bytes, low)
        lost = max(free - spaces[folder].free for folder, free in self._free_at_start.items())
        has_caused_loss = size > max(lost / 10, written_files.EDITS_BYTES)
        keeps_writing = size > self._measured + written_files.EDITS_BYTES
        if has_caused_loss or keeps_writing or len(files) == written_files.MAX_FILES:
            return size
        self._measured = size
        self._most_free = {folder: spaces[folder].free for folder in self._most_free}
        return 0


class _Commands:
    """The watched commands of one event loop."""

    def __init__(self) -> None:
        self.running: set[WatchedCommand] = set()
        self._judging = asyncio.Lock()

    async def guard(self, command: WatchedCommand) -> None:
        while not command.blamed_bytes:
            await asyncio.sleep(LOOK_S)
            await self.judge(command)

    async def judge(self, command: WatchedCommand) -> None:
        """If a disk is down to its reserve, end the commands that have written most to it."""
        if not command.is_short_of_space():
            return
        async with self._judging:
            if any(one.blamed_bytes for one in self.running):  # its space is about to come back
                return
            suspects = [one for one in self.running if one.is_short_of_space()]
            sizes = {one: await one.measure() for one in suspects}
            for one, size in sizes.items():
                # Several commands may fill the disk together. Those that wrote far less go on.
                if size > max(sizes.values()) / 4:
                    one.blamed_bytes = size
                    one.end()


_commands: dict[asyncio.AbstractEventLoop, _Commands] = {}


def has_commands() -> bool:
    return asyncio.get_running_loop() in _commands


@asynccontextmanager
async def watched(
    job: Job, home: Path, cache: Path | None = None, *, ends_turn: bool = False
) -> AsyncIterator[WatchedCommand]:
    """Watch the command that runs in the block. It writes to `home`, `cache` and the checkout.

    With `ends_turn`, the command is the agent itself, which cannot read the note. The next turn in
    that checkout gets it instead.
    """

    async def stop_with_the_job() -> None:
        await job.stopping()
        command.end()

    loop = asyncio.get_running_loop()
    commands = _commands.setdefault(loop, _Commands())
    command = WatchedCommand(job, home, cache)
    commands.running.add(command)
    tasks = Tasks()
    tasks.start(commands.guard(command))
    tasks.start(stop_with_the_job())
    try:
        yield command
    finally:
        try:
            await commands.judge(command)  # it may have filled the disk between two checks
            if command.blamed_bytes:
                command.note = await _clean_up(command)
                log.warning("command_filled_disk", seat=job.seat.handle, reason=command.note)
                if ends_turn:
                    tell_next_turn(job, command.note)
        finally:
            commands.running.remove(command)
            if not commands.running:
                del _commands[loop]
            await tasks.stop()


def tell_next_turn(job: Job, note: str) -> None:
    """Leave a note for the next turn that works in the job's checkout."""
    if job.agents is not None and job.workspace is not None:
        job.agents.checkout_notes[job.workspace.path] = f"In your last attempt, {note}."


def _space(folder: Path) -> Space:
    """Return the size and the free space of a folder's disk.

    A disk that is short of inodes counts as full too. One that cannot be read is never low.
    """
    try:
        disk = os.statvfs(folder)
    except OSError:
        return Space(0, 0)
    free = disk.f_bavail * disk.f_frsize
    if disk.f_files:
        free = min(free, disk.f_favail * RESERVE_BYTES // RESERVE_INODES)
    return Space(disk.f_blocks * disk.f_frsize, free)


async def _clean_up(command: WatchedCommand) -> str:
    """Free the space that the command has taken, and return the note for the agent."""
    tracked = await _listed(command.job, "--cached")
    ignored = await _listed(command.job, "-oi", "--exclude-standard", "--directory") or set()

    def kind_of(file: WrittenFile) -> Kind:
        if file.root != command.checkout or _is_below(file.name, ignored):
            return "disposable"
        if _HISTORY.match(file.name):
            return "history"
        is_new = tracked is not None and not _is_below(file.name, tracked)
        return "untracked" if is_new and not file.name.startswith(".git/") else "tracked"

    done = await asyncio.to_thread(_free_bulk, command, kind_of)
    cause = (
        f"the command was ended because it filled the disk with {command.blamed_bytes // MIB} MiB"
    )
    return "; ".join([cause, *done, "make it write less before you run it again"])


def _free_bulk(command: WatchedCommand, kind_of: Callable[[WrittenFile], Kind]) -> list[str]:
    """Delete or shorten the files that take most of the space. Return what was done, in words."""
    files = written_since(command.since_ns, command.folders())
    bulk = written_files.bulk_of(files, kind_of, max(command.blamed_bytes, size_of(files)))
    cut: list[WrittenFile] = []
    deleted: list[WrittenFile] = []
    for file in sorted(bulk, key=lambda one: one.name, reverse=True):  # a folder comes last
        keep_head = file.is_large and kind_of(file) != "disposable"
        with suppress(OSError):
            written_files.free(file, keep_head=keep_head)
            (cut if keep_head else deleted).append(file)
    # Remove each affected folder of the cache whole, because few tools cope with half a cache.
    for part in {one.root / one.name.split("/")[0] for one in bulk if one.root == command.cache}:
        with suppress(OSError):
            remove_tree(part)
    done = {"deleted": deleted, "cut after the first MiB": cut}
    return [f"{how}: {_named(some)}" for how, some in done.items() if some]


def _named(files: Sequence[WrittenFile]) -> str:
    largest = repr(max(files, key=lambda file: file.size).name[-100:])
    return largest if len(files) == 1 else f"{largest} and {len(files) - 1} more"


def _is_below(name: str, listed: set[str]) -> bool:
    """Whether the path, or one of the folders above it, is in `listed`."""
    while name and name not in listed:
        name = name.rpartition("/")[0]
    return bool(name)


async def _listed(job: Job, *options: str) -> set[str] | None:
    """Return the names that `git ls-files` lists with these options, or None if that fails.

    Git runs in the sandbox, because the node's own git would first write to the full disk.
    """
    if job.workspace is None:
        return None
    folder = job.workspace.path
    variables = {"PATH": search_path()}
    argv = ["git", "-c", "core.fsmonitor=false", "ls-files", "-z", *options]
    with suppress(OSError, ValueError, SeatBlocked):
        argv = sandboxed(argv, turn=job, writable=(), folder=folder, connects=False)
        ended = await run_process(argv, variables, folder, timeout_s=60, head=64 * MIB)
        if ended.code == 0 and not ended.dropped:
            return {name.rstrip("/") for name in os.fsdecode(ended.stdout).split("\0")}
    return None
