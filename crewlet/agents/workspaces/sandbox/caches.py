"""Keeps what package managers download, in `workspaces/caches/HANDLE/KIND`.

A cache holds code that later runs, so no two seats share one, and a check shares none with turns.
"""

import asyncio
import hashlib
import os
import re
import secrets
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import Final, Literal

import structlog

from actors.ports import Clock
from crewlet.agents.workspaces.tree import remove_tree

MAX_BYTES: Final = 5 * 1024**3
KEPT_FOR: Final = timedelta(days=30)
DISCARD_EVERY_S: Final = 3600.0
"""The least time between two discards of one cache.

A workspace's `setup` command that always fails would otherwise download everything each minute.
"""

_PACKAGE_LIST_FILE: Final = re.compile(
    r"requirements|constraints|[.-]lock|shrinkwrap|\.gradle"
    r"|(\.toml|proj|setup\.(py|cfg)|package\.json|go\.(mod|sum)|pom\.xml|Makefile)$"
)
"""Matches the name of a file that lists packages, such as a lock file or `pyproject.toml`."""
_FOLDERS: Final = {
    "PIP_CACHE_DIR": "pip",
    "UV_CACHE_DIR": "uv",
    "POETRY_CACHE_DIR": "pypoetry",
    "npm_config_cache": "npm",
    "PNPM_HOME": "pnpm",
    "YARN_GLOBAL_FOLDER": "yarn-berry",
    "BUN_INSTALL_CACHE_DIR": "bun",
    "DENO_DIR": "deno",
    "CARGO_HOME": "cargo",
    "GOMODCACHE": "go-mod",
    "GOCACHE": "go-build",
    "GRADLE_USER_HOME": "gradle",
    "NUGET_PACKAGES": "nuget",
}
"""The cache variables of tools that ignore XDG_CACHE_HOME, on Linux or on macOS."""

_INSTALL_IN_CHECKOUT: Final = {
    "POETRY_VIRTUALENVS_IN_PROJECT": "true",
    "PIPENV_VENV_IN_PROJECT": "1",
    "UV_LINK_MODE": "copy",
}
"""Makes tools install packages as copies inside the checkout.

So the packages still work after the cache is trimmed, and an edit of them cannot change the cache.
"""

log = structlog.get_logger(__name__)


def cache_variables(cache: Path) -> dict[str, str]:
    folders = {name: str(cache / folder) for name, folder in _FOLDERS.items()}
    return {"XDG_CACHE_HOME": str(cache), **folders, **_INSTALL_IN_CHECKOUT}


def stamp_of(cache: Path) -> Path:
    """Return the stamp file of a cache, which no turn can write.

    Its modification time is the cache's last use. Its text may say what the cache was filled for,
    and is cleared when the cache is trimmed.
    """
    return cache.with_suffix(".stamp")


class Caches:
    """The package caches of a node's seats. Methods raise OSError.

    See `Workspaces` for `has_runner`.
    """

    def __init__(self, root: Path, clock: Clock, has_runner: Callable[[str], bool]) -> None:
        self._root = root
        self._clock = clock
        # Given a handle, says whether the seat's agent program may be running outside a turn.
        self._has_runner = has_runner
        self._users: Counter[Path] = Counter()
        self._excess: dict[Path, list[Path]] = {}  # by cache, the folders that are to be dropped
        self._kept_until: dict[Path, float] = {}  # by cache, the earliest time of its next discard
        self.locks: defaultdict[Path, asyncio.Lock] = defaultdict(asyncio.Lock)
        """For a user that needs a cache alone."""

    def path_of(self, handle: str, kind: Literal["seat", "check"]) -> Path:
        return self._root / handle / kind

    @contextmanager
    def open(self, handle: str, kind: Literal["seat", "check"]) -> Iterator[Path]:
        """Yield the seat's cache of this kind, created if need be. It is not trimmed meanwhile."""
        cache = self.path_of(handle, kind)
        self._drop_excess(cache)
        if not cache.is_dir():
            cache.unlink(missing_ok=True)
        cache.mkdir(parents=True, exist_ok=True)
        cache.chmod(0o700)  # a turn may have taken its permissions away
        now = self._clock.now().timestamp()
        stamp_of(cache).touch()
        os.utime(stamp_of(cache), (now, now))
        self._users[cache] += 1
        try:
            yield cache
        finally:
            self._users[cache] -= 1

    async def discard(self, cache: Path) -> bool:
        """Empty an open cache with which a command has failed, because it may be damaged.

        Return whether a second try is worthwhile: False if the cache was empty, or stays because
        another command uses it or it was discarded recently.
        """
        now = self._clock.monotonic()
        parts = await asyncio.to_thread(lambda: list(cache.iterdir()))
        if not parts or self._users[cache] > 1 or now < self._kept_until.get(cache, now):
            return False
        self._kept_until[cache] = now + DISCARD_EVERY_S
        self._drop(cache, parts)
        await self._delete_dropped()
        return True

    def drop_all(self) -> list[Path]:
        """Leave every cache for `trim` to delete. Return the folders that have changed."""
        for stamp in list(self._root.glob("*/*.stamp")):
            stamp.unlink()
        for cache in [*self._root.glob("*/seat"), *self._root.glob("*/check")]:
            cache.rename(cache.with_name(f"dropped-{secrets.token_hex(8)}"))
        return list(self._root.glob("*"))

    async def trim(self) -> None:
        """Shrink oversized caches and empty unused ones. A cache in use is shrunk later."""
        oldest = (self._clock.now() - KEPT_FOR).timestamp()
        for stamp in list(self._root.glob("*/*.stamp")):
            cache = stamp.with_suffix("")
            limit = 0 if stamp.stat().st_mtime < oldest else MAX_BYTES
            self._excess[cache] = await asyncio.to_thread(_excess, cache, limit)
            self._drop_excess(cache)
        await self._delete_dropped()

    async def _delete_dropped(self) -> None:
        for dropped in list(self._root.glob("*/dropped-*")):
            with suppress(FileNotFoundError):  # another call is deleting it
                await asyncio.to_thread(remove_tree, dropped)

    def _drop_excess(self, cache: Path) -> None:
        """Drop the folders that exceed the cache's limit, unless the cache may be in use."""
        if not self._excess.get(cache) or self._users[cache] or self._has_runner(cache.parent.name):
            return
        self._drop(cache, self._excess.pop(cache))

    def _drop(self, cache: Path, parts: list[Path]) -> None:
        """Move parts out of the cache at once. `_delete_dropped` deletes them later."""
        for part in parts:
            with suppress(OSError):
                part.rename(cache.with_name(f"dropped-{secrets.token_hex(8)}"))
                log.info("workspace_cache_trimmed", path=str(part))
        stamp_of(cache).write_bytes(b"")


def _excess(cache: Path, limit: int) -> list[Path]:
    """Return the largest tool folders that must go to bring the cache down to `limit`.

    Each goes whole, because few tools cope with half of their cache.
    """
    sizes = {part: _size(part) for part in cache.glob("*")}
    excess = []
    while sum(sizes.values()) > limit:
        excess.append(max(sizes, key=sizes.__getitem__))
        del sizes[excess[-1]]
    return excess


def _size(path: Path) -> int:
    size = 0
    left = [path]
    while left:
        with suppress(OSError):  # a tool may be at work
            path = left.pop()
            size += path.lstat().st_blocks * 512
            if path.is_dir() and not path.is_symlink():
                left += path.iterdir()
    return size


def digest_of_packages(setup: str, files: Iterable[str]) -> str:
    """Return a digest that changes when `setup` may need other packages.

    `files` are the lines of a git listing of the tree.
    """
    named = filter(_PACKAGE_LIST_FILE.search, files)
    return hashlib.sha256(os.fsencode("\0".join([setup, *named]))).hexdigest()
