"""A disk for a nats-server that a run can fill, if the machine allows mounts.

It is a tmpfs. Filling it lowers its size limit to what it holds.
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

SIZE = "2g"
"""More than a one-hour run stores. A tmpfs uses memory only for what it holds."""

LEFT_BYTES = 64 * 1024
"""Free space on a full disk: less than one block of a stream."""


class Disk:
    """A tmpfs on the new folder `place`."""

    def __init__(self, place: Path) -> None:
        self.place = place
        self._mounted = False

    @staticmethod
    def possible() -> bool:
        """Whether this machine allows mounting a tmpfs."""
        if os.geteuid() != 0 or shutil.which("mount") is None:
            return False
        with tempfile.TemporaryDirectory(prefix="chaos-disk-") as folder:
            disk = Disk(Path(folder) / "try")
            try:
                disk.mount()
                disk.free()
            except subprocess.CalledProcessError, OSError:
                return False
            finally:
                disk.unmount()
        return True

    def mount(self) -> None:
        self.place.mkdir(parents=True)
        _run("mount", "-t", "tmpfs", "-o", f"size={SIZE}", "crewlet-chaos", str(self.place))
        self._mounted = True

    def fill(self) -> None:
        """Make further writes fail."""
        stat = os.statvfs(self.place)
        used = (stat.f_blocks - stat.f_bfree) * stat.f_frsize
        self._resize(str(used + LEFT_BYTES))

    def free(self) -> None:
        """Allow writes again."""
        self._resize(SIZE)

    def unmount(self) -> None:
        if self._mounted:
            _run("umount", str(self.place))
            self._mounted = False

    def _resize(self, size: str) -> None:
        _run("mount", "-o", f"remount,size={size}", str(self.place))


def _run(*command: str) -> None:
    subprocess.run(command, check=True, capture_output=True, timeout=10)
