"""Finds the data of other nodes, and backups, that a sandbox should hide."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

MAX_ENTRIES: Final = 200
"""The most entries of one folder that are looked at. The search delays each command's start."""

_SIGNS: Final = ("node.lock", "jetstream", "manifest.json")
_SOCKET: Final = re.compile(rb" (/.*)/crewlet\.sock$", re.MULTILINE)


def data_near(folders: Sequence[Path]) -> set[Path]:
    """Return the folders with a node's data, a broker's store or a backup that can be found.

    It looks at the folders of running nodes, and up to two levels below `folders`. One that
    contains any of `folders` is left out, because a turn needs those.
    """
    near = {one for folder in folders for one in _subfolders(str(folder))}
    near |= {one for folder in list(near)[:20] for one in _subfolders(folder)}
    found = map(Path, filter(_holds_data, near | set(_with_socket())))
    return {one for one in found if not any(folder.is_relative_to(one) for folder in folders)}


def _subfolders(folder: str) -> Iterator[str]:
    with suppress(OSError), os.scandir(folder) as entries:
        some = islice(entries, MAX_ENTRIES)
        yield from (one.path for one in some if one.is_dir(follow_symlinks=False))


def _with_socket() -> Iterator[str]:
    """Yield the data folder of each running node, from Linux's list of Unix sockets."""
    with suppress(OSError):
        for folder in _SOCKET.findall(Path("/proc/net/unix").read_bytes()):
            yield os.fsdecode(folder)


def _holds_data(name: str) -> bool:
    """Whether it is a node's data folder, a broker's store or a backup."""
    if not any(os.access(f"{name}/{sign}", os.F_OK) for sign in _SIGNS):
        return False
    folder = Path(name)
    manifest = folder / "manifest.json"
    with suppress(OSError):
        if (folder / "node.lock").is_file() or any((folder / "jetstream").glob("*/streams")):
            return True
        if manifest.is_file():
            with manifest.open("rb") as file:
                head = file.read(1000)
            return all(key in head for key in (b'"format"', b'"node"', b'"logs"'))
    return False
