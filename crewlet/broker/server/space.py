"""The free space of the embedded server's disk, and the reserve that is kept on it.

Handling a message writes before it frees: the session, the attempt, the completion. So new messages
are refused while there is still room for those writes.
"""

import shutil
from itertools import chain
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.broker.health import STORAGE_FULL, Trouble

MIB: Final = 2**20

RESERVE_BYTES: Final = 256 * MIB
"""The free space below which new messages are refused. On a small disk, it is half of the disk.

It is four times the webhook bodies that can be in flight. Deleting needs space too: the server
copies a block of 8 MiB to compact it, and 10 MiB were too few (measured).
"""

FULL_BYTES: Final = MIB
"""With less free space, any write may fail, also that of the error to the server's log."""


class Space(Struct, frozen=True):
    """A disk's size and free space, in bytes."""

    total: int
    free: int

    @property
    def reserve(self) -> int:
        return min(RESERVE_BYTES, self.total // 2)

    @property
    def low(self) -> bool:
        """Only the reserve is left: new deliveries are refused."""
        return self.free < self.reserve

    @property
    def scarce(self) -> bool:
        """Half of the reserve is used: the event history is not written either."""
        return self.free < self.reserve // 2

    @property
    def full(self) -> bool:
        return self.free < min(FULL_BYTES, self.reserve)


def disk_usage(folder: Path) -> tuple[int, int, int]:
    """Return total, used and free bytes for the folder or its nearest existing parent. All are 0
    if the file system does not tell, which counts as enough room."""
    for ancestor in chain([folder], folder.parents):
        try:
            return shutil.disk_usage(ancestor)
        except FileNotFoundError:
            continue
        except OSError:
            break
    return 0, 0, 0


def space_of(folder: Path) -> Space:
    total, _, free = disk_usage(folder)
    return Space(total, free)


def out_of_space(folder: Path, space: Space, *, stopped: bool) -> Trouble:
    """Describe a disk that has only its reserve left or, if `stopped`, refuses the server's
    writes."""
    numbers = f"{folder} has {space.free // MIB} MiB free and needs {space.reserve // MIB} MiB"
    if stopped:
        detail = f"{numbers}; nothing is stored or handled until you free space on that disk"
        return Trouble(STORAGE_FULL, "the broker's disk is full", detail)
    detail = (
        f"{numbers}; new messages are refused and queued ones are still handled: "
        "free space on that disk, or resume the seats whose messages wait"
    )
    return Trouble(STORAGE_FULL, "the broker's disk is almost full", detail)
