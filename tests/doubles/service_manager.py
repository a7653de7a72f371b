"""Stands in for `systemctl`, `journalctl` and `launchctl`: `service_manager.py STATE WORD...`.

It runs the one job with only the variables of its file. As on macOS, `bootout` returns before the
job has ended, and `bootstrap` refuses a label that is still there.
"""

import os
import plistlib
import re
import shlex
import subprocess
import sys
from pathlib import Path

import psutil


def read_unit(name):
    text = (Path.home() / ".config/systemd/user" / name).read_text().replace("%%", "%")
    settings = shlex.split(" ".join(re.findall(r"(?m)^Environment=(.*)", text)))
    return {
        "ProgramArguments": shlex.split(re.search(r"ExecStart=:(.*)", text)[1]),
        "WorkingDirectory": re.search(r"WorkingDirectory=(.*)", text)[1],
        "EnvironmentVariables": dict(one.split("=", 1) for one in settings),
    }


def start(state, job):
    log = Path(job.get("StandardErrorPath", state / "journal"))
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("ab") as output:
        child = subprocess.Popen(
            job["ProgramArguments"],
            cwd=job["WorkingDirectory"],
            env={"HOME": os.environ["HOME"], **job["EnvironmentVariables"]},
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    (state / "pid").write_text(str(child.pid))
    (state / "loaded").touch()


def running(state):
    try:
        process = psutil.Process(int((state / "pid").read_text()))
        return None if process.status() == psutil.STATUS_ZOMBIE else process
    except OSError, psutil.Error:
        return None


def stop(state, *, wait):
    (state / "loaded").unlink(missing_ok=True)
    if process := running(state):
        process.terminate()
        while wait and running(state):
            psutil.wait_procs([process], timeout=0.05)


def main(state, *words):
    has_label = running(state) or (state / "loaded").exists()
    match words:
        case ["bootstrap", *_] if has_label:
            sys.exit("Bootstrap failed: 5: Input/output error")
        case ["bootstrap", _, file]:
            start(state, plistlib.loads(Path(file).read_bytes()))
        case ["bootout" | "print", _] if not has_label:
            sys.exit(113)
        case ["bootout", _]:
            stop(state, wait=False)
        case ["print", _]:
            print("\tlast exit code =", "(never exited)" if running(state) else 0)
        case ["--user", "enable", "--now", name]:
            start(state, read_unit(name))
        case ["--user", "disable", "--now", _]:
            stop(state, wait=True)
        case ["--user", "is-active", _]:
            sys.exit(0 if running(state) else 3)
        case ["--user-unit", *_]:
            print((state / "journal").read_text())
        case _:
            assert words == ("--user", "daemon-reload")


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:])
