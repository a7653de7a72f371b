"""An empty machine: its users, mounts and folders end with this process, which is its process 1."""

import os
import pwd
import re
import shlex
import subprocess
import sys
from pathlib import Path

from tests.end_to_end.harness import until
from tests.real import confined
from tests.real.__main__ import bring_up_loopback
from tests.real.parts import ROOT

UNIT = Path("/etc/systemd/system/crewlet.service")
LOG = Path("/var/log/crewlet")
CARRIED = Path("/mnt")
"""The only folder that outlasts the machine."""

EMPTY = [
    "/srv",
    "/opt",
    "/root",
    "/home",
    "/tmp",
    "/var/lib",
    "/var/log",
    "/usr/local/bin",
]
ENVIRONMENT = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8"}
NOT_RUN = ("apt-get", "python3 -m venv", "/opt/crewlet/bin/pip", "systemctl", "journalctl")
READ_ONLY, REMOUNT, BIND = 1, 32, 4096


def mount(source, target, kind="", flags=0, options=""):
    words = [str(one).encode() for one in (source, target, kind)]
    assert confined.libc.mount(*words, flags, options.encode()) == 0, f"cannot mount {target}"


def boot(carried):
    """Of the hidden folders, only this checkout and its Python stay, read-only."""
    assert os.getpid() == 1, "test_server.py starts this in new namespaces"
    os.umask(0o022)
    kept = {one: os.open(one, os.O_PATH) for one in (ROOT, sys.prefix, sys.base_prefix)}
    mount(carried, CARRIED, flags=BIND)
    for folder in EMPTY:
        mount("tmpfs", folder, "tmpfs", options="mode=1777" if folder == "/tmp" else "mode=755")
    for folder, descriptor in kept.items():
        if any(Path(folder).is_relative_to(one) for one in EMPTY):
            Path(folder).mkdir(parents=True, exist_ok=True)
            mount(f"/proc/self/fd/{descriptor}", folder, flags=BIND)
            mount("", folder, flags=REMOUNT | BIND | READ_ONLY)
    sh("mkdir -p /tmp/etc /tmp/work /opt/crewlet/bin")
    mount("overlay", "/etc", "overlay", options="lowerdir=/etc,upperdir=/tmp/etc,workdir=/tmp/work")
    Path("/opt/crewlet/bin/crewlet").symlink_to(Path(sys.executable).with_name("crewlet"))
    bring_up_loopback()


def sh(script):
    """Run it as root in the checkout, and return all that it prints."""
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    done = subprocess.run(["sh", "-ec", script], cwd=ROOT, env=ENVIRONMENT, **streams)
    print(f"# {script}\n{done.stdout}", flush=True)
    assert done.returncode == 0
    return done.stdout


def steps(guide, start):
    """The guide's block that begins so, without the lines that need a network or systemd."""
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/guide" / guide).read_text(), re.DOTALL)
    (block,) = (one for one in blocks if one.startswith(start))
    lines = block.replace("/path/to", "/root").splitlines()
    return [line for line in lines if not line.startswith(NOT_RUN)]


def start():
    """Start the installed unit, and return its process once it answers."""

    def answers():
        assert node.poll() is None, LOG.read_text()
        status = subprocess.run(["crewlet", "status"], env=ENVIRONMENT, capture_output=True)
        return status.returncode == 0

    with LOG.open("w") as log:
        node = subprocess.Popen([sys.executable, "-m", __name__], cwd=ROOT, stdout=log, stderr=log)
    until(answers, 120)
    return node


def run_unit():
    """Do what systemd.exec(5) says of the unit's user, environment, mounts and filters."""
    assert os.getppid() == 1
    unit = confined.settings_of(UNIT)
    allowed = confined.calls_in(unit["SystemCallFilter"].split())
    assert unit["ProtectSystem"] == "strict" and "/tmp:" in unit["TemporaryFileSystem"]
    assert confined.libc.unshare(confined.NAMESPACES["mnt"]) == 0
    writable = [f"/var/lib/{unit['StateDirectory']}", *unit.get("ReadWritePaths", "").split()]
    for folder in writable:
        mount(folder, folder, flags=BIND)
    for folder in ("/", "/etc", CARRIED, *EMPTY):
        mount("", folder, flags=REMOUNT | BIND | READ_ONLY)
    mount("tmpfs", "/tmp", "tmpfs")
    user = pwd.getpwnam(unit["User"])
    os.setgroups([])
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
    os.umask(int(unit["UMask"], 8))
    os.chdir("/")
    confined.filter_calls(unit, allowed)
    own = {"HOME": user.pw_dir, "SHELL": user.pw_shell, "USER": user.pw_name}
    command = shlex.split(unit["ExecStart"])
    os.execve(command[0], command, ENVIRONMENT | own)


if __name__ == "__main__":
    run_unit()
