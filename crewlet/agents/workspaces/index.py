"""The files that a checkout tracks. Git is asked again only when its index has changed."""

import asyncio
import hashlib
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.workspaces.tree import Tree

_MAX_BYTES: Final = 64 * 1024 * 1024


class Index:
    """Caches the list of a tree's tracked files. Call `Tree.sanitize` before each method.

    The methods raise GitFailed.
    """

    def __init__(self) -> None:
        self._digest = b""
        self._entries: list[str] = []

    async def entries(self, tree: Tree) -> list[str]:
        """Return a line for each file: its mode, object and stage, and after a tab its name."""
        digest = await asyncio.to_thread(_digest_of, tree.git_dir / "index")
        if not digest or digest != self._digest:
            self._entries = (await tree.git("ls-files", "--stage", "-z")).split("\0")
            self._digest = digest
        return self._entries

    async def has_submodules(self, tree: Tree) -> bool:
        return any(entry.startswith("160000 ") for entry in await self.entries(tree))

    async def has_attributes(self, tree: Tree) -> bool:
        return any(entry.endswith(".gitattributes") for entry in await self.entries(tree))

    async def untracked(self, tree: Tree, names: Sequence[str]) -> list[str]:
        tracked = {entry.partition("\t")[2] for entry in await self.entries(tree)}
        return [name for name in names if name not in tracked]


def _digest_of(file: Path) -> bytes:
    """Return the file's SHA-256, or b'' if it is unreadable or too large, so nothing is cached."""
    with suppress(OSError):
        if file.stat().st_size <= _MAX_BYTES:
            return hashlib.sha256(file.read_bytes()).digest()
    return b""
