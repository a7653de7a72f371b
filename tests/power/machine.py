"""Disks whose power a test can cut: a copy of a mounted image has only what had reached it."""

import contextlib
import ctypes
import os
import subprocess
import tempfile
import uuid
from pathlib import Path

import psutil
import pytest

from actors.syscalls import BOOT_ID

CLONE_NEWNS = 0x20000


def run(*command):
    subprocess.run([str(word) for word in command], check=True)


class Machine:
    """Its `folder` is on a disk that writes no journal by itself during a test."""

    def __init__(self, top):
        self._top = top
        self._disks = {}
        self.folder = top / "m"
        self.add_disk(self.folder)
        self._boot()
        run("mount", "--bind", top / "boot", BOOT_ID)

    def add_disk(self, folder):
        """A flush on another disk, such as the broker's, does nothing for this one."""
        self._disks[folder] = self._top / f"{len(self._disks)}.img"
        run("truncate", "-s", "8G", self._disks[folder])
        run("mke2fs", "-qt", "ext4", "-J", "size=16", "-N", "20000", self._disks[folder])
        self._mount(folder)
        (folder / "lost+found").rmdir()

    def flush(self):
        run("sync", "-f", *self._disks)

    def cut(self, *, names):
        """With `names`, the journal was just written, so unflushed files exist and are empty."""
        for folder, image in self._disks.items():
            if names:
                os.utime(folder)
                run("sync", folder)
            run("cp", "--sparse=always", image, image.with_suffix(".cut"))
        run("umount", "--lazy", self.folder)
        for folder, image in self._disks.items():
            image.with_suffix(".cut").replace(image)
            self._mount(folder)
        self._boot()

    def _mount(self, folder):
        folder.mkdir(exist_ok=True)
        run("mount", "-o", "loop,commit=600,noinit_itable", self._disks[folder], folder)

    def _boot(self):
        (self._top / "boot").write_text(f"{uuid.uuid4()}\n")


def kill_with_children(process):
    """All stop first, so that none cleans up after another."""
    parent = psutil.Process(process.pid)
    parent.suspend()
    family = [parent, *parent.children(recursive=True)]
    for act in (psutil.Process.suspend, psutil.Process.kill):
        for one in family:
            with contextlib.suppress(psutil.NoSuchProcess):
                act(one)
    process.wait()


@contextlib.contextmanager
def powered():
    """The mounts are in a namespace of this thread and its children."""
    if os.getuid() or not Path("/dev/loop-control").exists():
        pytest.skip("a power cut needs root and loop devices")
    if ctypes.CDLL(None).unshare(CLONE_NEWNS):
        pytest.skip("a power cut needs a mount namespace")
    run("mount", "--make-rprivate", "/")
    with tempfile.TemporaryDirectory(prefix="cr-", dir="/tmp") as top:
        machine = Machine(Path(top))
        try:
            yield machine
        finally:
            run("umount", "--lazy", machine.folder, BOOT_ID)
