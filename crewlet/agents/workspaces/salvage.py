"""Copies the intact git objects of a damaged clone into the clone that replaces it.

Checkouts borrow objects from the clone, and may need some that can no longer be fetched.
"""

import asyncio
import shutil
import zlib
from pathlib import Path
from typing import Final

from crewlet.agents.workspaces.git import GitFailed, git

_CHUNK_BYTES: Final = 16 * 1024


def has_empty_object(git_dir: Path) -> bool:
    """Whether the repository has an empty object or pack file, as a power loss leaves them.

    Git would take such a file for an object that it already has, and not fetch it again.
    """
    patterns = ("objects/??/[0-9a-f]*", "objects/pack/pack-*.pack", "objects/pack/pack-*.idx")
    return any(not file.stat().st_size for one in patterns for file in git_dir.glob(one))


async def salvage(old: Path, new: Path) -> None:
    """Copy the sound objects from the git folder `old` into `new`. Raises OSError."""
    for pack in await asyncio.to_thread(_copy_objects, old, new):
        try:
            await git(new, "index-pack", str(pack))
        except GitFailed:
            pack.unlink()


def _copy_objects(old: Path, new: Path) -> list[Path]:
    """Copy the intact loose objects and all packs. Return the new packs, which lack an index."""
    loose = filter(_is_whole, old.glob("objects/??/[0-9a-f]*"))
    copies = []
    for file in (*loose, *old.glob("objects/pack/pack-*.pack")):
        if not (copy := new / file.relative_to(old)).exists():
            copy.parent.mkdir(exist_ok=True)
            copies.append(shutil.copyfile(file, copy))
    return [copy for copy in copies if copy.suffix == ".pack"]


def _is_whole(loose: Path) -> bool:
    stream = zlib.decompressobj()
    try:
        with loose.open("rb") as file:
            while chunk := file.read(_CHUNK_BYTES):
                stream.decompress(chunk)
    except zlib.error, OSError:
        return False
    return stream.eof and not stream.unused_data
