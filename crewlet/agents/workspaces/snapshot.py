"""Keeps what `workspace.setup` does to a checkout out of the seat's commits.

For example, `npm install` adds `node_modules` and may rewrite the lock file. The node takes a
snapshot before the script runs. Restoring it puts the lock file back and has git ignore
`node_modules`. The snapshot is stored beside the checkout, so it can also be restored after a crash
in the middle of the script.
"""

import hashlib
import os
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from msgspec import structs

from crewlet.agents.workspaces import submodules
from crewlet.agents.workspaces.tree import Tree, pattern_of, remove_tree

SNAPSHOT: Final = ".snapshot"

type Choose = Callable[[list[str]], Awaitable[list[str]]]


class Snapshot:
    """The saved state of a tree and its submodules. Call `Tree.sanitize` before each method.

    The methods raise GitFailed, Damaged and OSError.
    """

    def __init__(self, tree: Tree, branch: str) -> None:
        self._tree = tree
        self._folder = tree.path.with_suffix(SNAPSHOT)
        self._top = _OfTree(tree, self._folder, branch)

    async def take(self) -> bool:
        """Save the state. Return whether the tree has changed or new files, or has submodules."""
        may_have_edits = await self._top.take()
        async for tree in submodules.filled(self._tree):
            await self._of_submodule(tree).take()
            may_have_edits = True
        return may_have_edits

    async def restore(self, choose: Choose | None = None) -> list[str]:
        """Put changed files back, and have git ignore new ones. Without a snapshot, do nothing.

        If the top tree has new files or folders, `choose` may say which of them are ignored.
        Return the paths of the files and submodules that had changed.
        """
        if not self._top.nested.exists():
            return []
        changed = await self._top.restore(choose)
        async for tree in submodules.filled(self._tree):
            inner = self._of_submodule(tree)
            if inner.nested.exists() and await inner.restore():
                changed.append(str(tree.path.relative_to(self._tree.path)))
        self._top.nested.unlink()
        remove_tree(self._folder)
        return changed

    def _of_submodule(self, tree: Tree) -> _OfTree:
        name = os.fsencode(tree.path.relative_to(self._tree.path))
        return _OfTree(tree, self._folder / hashlib.sha256(name).hexdigest())


class _OfTree:
    """The saved HEAD, index and files of one tree. A submodule has no `branch`."""

    def __init__(self, tree: Tree, folder: Path, branch: str = "") -> None:
        self._tree = tree
        self._folder = folder
        originals = {"HEAD": "HEAD", "index": "index"}
        if branch:
            originals["branch"] = f"refs/heads/{branch}"
        self._copies = {self._folder / to: tree.git_dir / name for to, name in originals.items()}
        self._files = self._folder / "files"
        """A second index, which also has the edits and the new files."""
        self._with_files = structs.replace(
            tree, env={**tree.env, "GIT_INDEX_FILE": str(self._files)}
        )
        self.nested = self._folder / "nested"
        """A file that lists the repositories inside the tree.

        It is written last and deleted first, so it exists only while the snapshot is complete.
        """

    async def take(self) -> bool:
        remove_tree(self._folder)
        self._folder.mkdir()
        for copy, original in self._copies.items():
            _mirror(original, copy)
        _mirror(self._tree.git_dir / "index", self._files)
        names = [entry[3:] for entry in await self._tree.status()]
        if edited := [name for name in names if not name.endswith("/")]:
            await self._with_files.stage(edited)
        self.nested.write_bytes(os.fsencode("\0".join(one for one in names if one.endswith("/"))))
        return bool(names)

    async def restore(self, choose: Choose | None = None) -> list[str]:
        for copy, original in self._copies.items():
            _mirror(copy, original)
        entries = await self._with_files.status("-unormal")
        changed = _names(entries, "MDT")
        if changed:
            names = os.fsencode("\0".join(changed))
            await self._with_files.git("checkout-index", "--force", "-z", "--stdin", stdin=names)
            entries = await self._with_files.status("-unormal")  # with the old .gitignore
        nested = os.fsdecode(self.nested.read_bytes()).split("\0")
        untracked = _names(entries, "?")
        new = [name for name in untracked if not any(one.startswith(name) for one in nested)]
        self._tree.exclude(map(pattern_of, await choose(new) if choose and new else new))
        return changed


def _names(entries: list[str], letters: str) -> list[str]:
    """Return the names of the status entries whose state in the work tree is one of `letters`."""
    return [entry[3:] for entry in entries if entry[1] in letters]


def _mirror(source: Path, to: Path) -> None:
    """Make `to` a copy of `source`, or delete it if there is no `source`.

    The modification time is copied too, because git compares an index's time with those of the
    files.
    """
    remove_tree(to)
    if source.exists():
        to.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, to)
