"""Tries the package on an emulated Debian 12, under its systemd and without a network.

    python -m tests.real.machine [service] [example] [podman]

It needs root on x86-64, debootstrap and qemu-system-x86. `guest.py` has the trials.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from tests.real.machine.guest import CUT, PASSED, TRIALS
from tests.real.parts import FOLDER, ROOT, install, run

BOOT_S = 3600
CONSOLE = FOLDER / "machine-console.log"
QEMU = "qemu-system-x86_64"
HARDWARE = (
    "-m 1536 -smp 1 -cpu Nehalem -nic none -display none -no-reboot "
    "-drive file=disk.img,format=raw,if=none,id=d -device nvme,drive=d,serial=1"
)
KERNEL = "root=/dev/nvme0n1 rootwait rw console=ttyS0 mitigations=off panic=-1"
SHARED = (
    "tests/real/machine/guest.py",
    "examples/crewlet.service",
    "docs/reference/sandbox.md",
)
UNIT = """\
[Unit]
After=user@1000.service
Wants=user@1000.service
SuccessAction=poweroff-force
FailureAction=poweroff-force

[Service]
ExecStart=python3 -u /trials/guest.py {trials}
StandardOutput=tty
TTYPath=/dev/ttyS1

[Install]
WantedBy=multi-user.target
"""
# It runs in the root folder but not in the emulator, where compiling would take minutes.
SET_UP = """
/usr/local/bin/python3 -m venv /opt/crewlet
/opt/crewlet/bin/pip install --no-index --find-links /wheels 'crewlet[agents]'
rm -r /wheels
ln -s /opt/crewlet/bin/crewlet /usr/local/bin
useradd --create-home --uid 1000 ada
mkdir -p /var/lib/systemd/linger
touch /var/lib/systemd/linger/ada
echo debian > /etc/hostname
echo 127.0.0.1 localhost debian > /etc/hosts
echo overlay > /etc/modules-load.d/overlay.conf
systemctl enable trials
systemctl mask apt-daily.timer apt-daily-upgrade.timer podman podman-restart podman-auto-update
tar -cf /trials/image.tar --exclude='perl*' --exclude=podman --exclude=gconv --exclude=systemd \
  bin lib lib64 etc/passwd etc/group etc/alternatives usr/bin usr/lib64 usr/lib/git-core \
  usr/lib/python3.11 usr/lib/x86_64-linux-gnu tmp
"""


def make_disk(folder, trials):
    root = folder / "root"
    run("cp", "-a", FOLDER / "debian/root", root)
    pip = (sys.executable, "-m", "pip")
    pinned = ("-c", ROOT / "constraints.txt")
    without_wheels = (copy_of_source(folder / "source"), "thespian")
    run(*pip, "wheel", *pinned, "--no-deps", "--wheel-dir", folder, *without_wheels)
    (wheel,) = folder.glob("crewlet-*.whl")
    for_debian = ("--only-binary=:all:", "--find-links", folder, *pinned)
    run(*pip, "download", *for_debian, "--dest", root / "wheels", f"{wheel}[agents]")
    # Debian's own Python is too old for crewlet.
    shutil.copytree(sys.base_prefix, root / "usr/local", dirs_exist_ok=True)
    run("chroot", root, "ldconfig")
    (root / "trials").mkdir()
    for name in SHARED:
        shutil.copy(ROOT / name, root / "trials")
    (root / "etc/systemd/system/trials.service").write_text(UNIT.format(trials=" ".join(trials)))
    run("chroot", root, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", SET_UP)
    run("mke2fs", "-qt", "ext4", "-d", root, folder / "disk.img", "12G")


def copy_of_source(folder):
    """A build in the checkout would leave files there, and reuse those of an earlier one."""
    left_out = shutil.ignore_patterns(".*", "__pycache__", "node_modules", "build", "tests")
    return shutil.copytree(ROOT, folder, ignore=left_out)


def boot(folder):
    """Print what the guest says. Kill the emulator at CUT or PASSED, and return that line."""
    kernel = ("-kernel", FOLDER / "debian/vmlinuz", "-append", KERNEL)
    argv = [QEMU, *HARDWARE.split(), *kernel, "-serial", f"file:{CONSOLE}", "-serial", "stdio"]
    began = time.monotonic()
    with subprocess.Popen(
        argv, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, errors="replace"
    ) as emulator:
        limit = threading.Timer(BOOT_S, emulator.kill)
        limit.start()
        try:
            for line in map(str.rstrip, emulator.stdout):
                print(f"{time.monotonic() - began:5.0f} s  {line}", flush=True)
                if line in (CUT, PASSED):
                    return line
        finally:
            limit.cancel()
            emulator.kill()
    return ""


def main(trials):
    has_programs = all(map(shutil.which, ("debootstrap", QEMU, "mke2fs")))
    if set(trials) - TRIALS.keys() or os.getuid() or not has_programs:
        return __doc__
    if problem := install("debian"):
        return problem
    with tempfile.TemporaryDirectory(dir=FOLDER) as folder:
        try:
            make_disk(Path(folder), trials)
        except subprocess.CalledProcessError as error:
            return f"{error}\n{error.stderr}"
        if (end := boot(folder)) == CUT:
            end = boot(folder)
    return None if end == PASSED else f"the trials did not pass; the console's log is {CONSOLE}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or list(TRIALS)))
