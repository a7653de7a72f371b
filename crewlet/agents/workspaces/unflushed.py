"""Knows which checkouts a power cut may have damaged, so that edits themselves need no flush.

`workspaces/unflushed/BOOT/` exists from a node's start to its clean end, with an empty marker file
for each checkout whose edits may be only in memory. If a node finds the folder of another boot, the
machine went down, and the checkouts marked there cannot be trusted.
"""

import asyncio
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

import structlog

from actors import syscalls
from actors.ports import Clock
from crewlet.agents.workspaces.checkout import LOST, SAVED
from crewlet.agents.workspaces.clone import DISTRUSTED
from crewlet.agents.workspaces.sandbox.caches import Caches
from crewlet.agents.workspaces.tree import remove_tree
from crewlet.common import disk

FLUSH_EVERY_S: Final = 60.0

_LOSS: Final = (
    "The machine went down, and came back at {now:%F %T} UTC. Your checkout was made anew from "
    "what you had pushed. All edits and commits that you had not pushed are gone, whatever earlier "
    "results say. Look at the files, and do the missing work again before you call it finished."
)

log = structlog.get_logger(__name__)


class UnflushedCheckouts:
    """Keeps the markers below `root`, the folder of the workspaces. Methods raise OSError.

    `is_busy` says whether a process may write to a checkout now.
    """

    def __init__(
        self, root: Path, clock: Clock, caches: Caches, is_busy: Callable[[Path], bool]
    ) -> None:
        self._root = root
        self._clock = clock
        self._caches = caches
        self._is_busy = is_busy
        self._has_begun = False
        self._marked: set[Path] = set()  # the checkouts that have a marker
        self._idle: set[Path] = set()  # the checkouts whose markers the running `flush` will remove

    def begin(self) -> None:
        """Put away what an earlier boot has left unflushed. Call it before any use of `root`."""
        if self._has_begun:
            return
        for markers in set(self._markers.parent.glob("*/")) - {self._markers}:
            self._recover(markers)
        self._markers.mkdir(parents=True, exist_ok=True)
        disk.flush_named(self._markers, below=self._root.parent)
        self._marked = self._checkouts_in(self._markers)  # of a node that was killed
        self._has_begun = True

    async def mark(self, checkout: Path) -> None:
        """Record that the checkout may have unflushed edits.

        Call it when `is_busy` is already true for it, and before any write.
        """
        self.begin()
        self._idle.discard(checkout)
        self._markers.mkdir(parents=True, exist_ok=True)  # a person may delete `workspaces/`
        self._marker_of(checkout).touch()
        self._marked.add(checkout)
        await asyncio.to_thread(disk.flush, [self._markers])

    async def flush_if_idle(self) -> None:
        if not all(map(self._is_busy, self._marked)):
            await self.flush()

    async def flush(self) -> None:
        """Put the idle checkouts on the disk, so that their edits survive a power cut."""
        self._idle = {path for path in self._marked if not self._is_busy(path)}
        await asyncio.to_thread(disk.flush_everything, self._root)
        for path in self._idle:  # without those that were marked again meanwhile
            self._marker_of(path).unlink(missing_ok=True)
        self._marked -= self._idle

    async def end(self) -> None:
        """Flush and remove the markers, as the node stops.

        The checkout of a program that outlives the node stays marked.
        """
        if not self._has_begun:
            return
        await self.flush()
        self._has_begun = False
        if not self._marked:
            remove_tree(self._markers)
        disk.flush([self._markers, self._markers.parent])

    def _recover(self, markers: Path) -> None:
        """Set aside the checkouts that an earlier boot left marked, and distrust caches and clones.

        The markers are removed last, so another power cut in between only repeats this.
        """
        changed = self._caches.drop_all()
        for clone in self._root.glob("clones/*.git"):
            (clone / DISTRUSTED).touch()
            changed.append(clone)
        for path in self._checkouts_in(markers):
            path.parent.mkdir(parents=True, exist_ok=True)
            record = path.with_suffix(".json")
            if record.exists() and not record.stat().st_size:
                record.unlink()
            path.with_suffix(LOST).write_text(_LOSS.format(now=self._clock.now()))
            if path.exists() or path.with_suffix(SAVED).exists():
                set_aside(path, self._clock, "it was in use when the machine went down")
            changed += [path.with_suffix(LOST), path.parent]
        disk.flush(changed)
        remove_tree(markers)

    @cached_property
    def _markers(self) -> Path:
        return self._root / "unflushed" / (syscalls.boot_id() or "unknown")

    def _marker_of(self, checkout: Path) -> Path:
        return self._markers / quote(f"{checkout.parent.name}/{checkout.name}", safe="")

    def _checkouts_in(self, markers: Path) -> set[Path]:
        return {self._root / "seats" / unquote(marker.name) for marker in markers.glob("*%2F*")}


def loss_of(checkout: Path) -> str:
    """Return what the checkout's next turn must be told about a power cut, or ''."""
    note = checkout.with_suffix(LOST)
    return note.read_text() if note.exists() else ""


def set_aside(checkout: Path, clock: Clock, reason: str) -> None:
    """Rename a damaged checkout, so that a new one is made and a person can still look at it."""
    aside = checkout.with_suffix(f".damaged-{clock.now():%Y%m%dT%H%M%S%f}")
    (checkout if checkout.exists() else checkout.with_suffix(SAVED)).rename(aside)
    log.warning("workspace_damaged", error=reason, moved_to=str(aside))
