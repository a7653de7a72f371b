"""Plays a night in minutes: 30 items, a schedule, a chat, agents that err, and a row of faults.

python -m tests.night

It runs in namespaces with only loopback and a small disk. After a failure its folder is kept.
"""

import fcntl
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import yaml

from tests.night import morning
from tests.night.agents import CHAT, ITEMS, title_of
from tests.night.company import CREWLET, Company
from tests.night.endpoint import Endpoint
from tests.real.__main__ import IFF_UP, SIOCSIFFLAGS, UNSHARE
from tests.real.parts import install_all

SLEEP_S = 60
"""Longer than a lease."""

REQUESTS_BETWEEN_FAULTS = 14


def sleep(company, endpoint):
    company.signal_all(signal.SIGSTOP)
    time.sleep(SLEEP_S)
    company.signal_all(signal.SIGCONT)


def kill(company, endpoint, tool="workspace_run"):
    endpoint.interrupt = (tool, company.kill)
    company.process.wait(900)
    company.start()


def kill_under_claude_code(company, endpoint):
    kill(company, endpoint, "Bash")


def power_loss(company, endpoint):
    """It leaves the newest object of the node's clone empty."""
    objects = partial(company.data.glob, "workspaces/clones/*.git/objects/??/[0-9a-f]*")
    company.until(lambda: any(objects()), "the clone has a loose object")
    endpoint.interrupt = ("workspace_run", company.kill)
    company.process.wait(900)
    newest = max(objects(), key=os.path.getmtime)
    newest.unlink()
    newest.touch()
    company.start()


def expired_key(company, endpoint):
    endpoint.key += "-new"
    company.until(lambda: endpoint.alarms("held_by_setup"), "the person hears of the key")
    company.run(*CREWLET, "secret", "set", "ANTHROPIC_API_KEY", typed=endpoint.key)


def full_disk(company, endpoint):
    ballast = company.data.with_name("ballast")
    with suppress(OSError), ballast.open("wb", buffering=0) as file:
        while True:
            file.write(bytes(2**20))
    company.until(lambda: endpoint.alarms("storage_full"), "the person hears of the disk")
    ballast.unlink()


def chat(company, text):
    line = {"handle": "desk", "text": text, "conversation": "night", "id": text}
    company.until(lambda: company.ask("send", **line), "the chat takes a line")


def end_work_without_items(company):
    """Remove the schedule, so that the books stand still in the morning."""
    file = company.folder / "company.yaml"
    stated = yaml.safe_load(file.read_text())
    del stated["roles"][-2]["schedules"]
    file.write_text(yaml.safe_dump(stated, sort_keys=False))
    company.run(*CREWLET, "apply", "company.yaml")

    def have_ended():
        seats = [row for row in company.ask("seats") if row["handle"] in ("desk", "tidy")]
        return [row["state"] for row in seats] == ["idle", "idle"]

    company.until(have_ended, "the chat and the schedule have ended")


def say(text):
    print(f"{datetime.now(UTC):%H:%M:%S}  {text}", flush=True)


def is_morning(company):
    """Whether each open item waits for a person or for another item, and no request is open."""
    for report in company.ask("report", history=False):
        waits = {row["code"] for row in report["stuck"] + report["working"] if row["key"]}
        is_settled = [row["reserved"] for row in company.ask("budget.ls")] == [0]
        return report["coverage"]["complete"] and waits <= {"blocked"} and is_settled
    return False


def wait_for_last_report(company, endpoint):
    """The next report may have been begun before the last merge; the one after it cannot."""
    sent = len(endpoint.notices)

    def has_come():
        reports = [one["text"] for one in endpoint.notices[sent:] if one["kind"] == "report"]
        return len(reports) > 1

    company.until(has_come, "two reports")


def play(company, endpoint):
    company.write(endpoint)
    company.start()
    for key, item in ITEMS.items():
        new = {"title": title_of(key), "assignee": item.seat}
        new["body"] = f"It goes into parts/{key}."
        new["blocked_by"] = item.blocker.split()
        assert company.ask("state.write", verb="work.new", args=new)
    lines = dict(zip((sleep, power_loss, kill_under_claude_code), CHAT, strict=True))
    for fault in (sleep, kill, power_loss, expired_key, full_disk, kill_under_claude_code):
        count = len(endpoint.served) + REQUESTS_BETWEEN_FAULTS
        company.until(lambda count=count: len(endpoint.served) >= count, "the work goes on")
        say(f"after {len(endpoint.served)} requests: {fault.__name__.replace('_', ' ')}")
        if fault in lines:
            chat(company, lines[fault])
        fault(company, endpoint)
    end_work_without_items(company)
    company.until(lambda: is_morning(company), "all work is done or waits")
    say("all work is done or waits")
    wait_for_last_report(company, endpoint)
    print(company.run(*CREWLET, "report"))
    report = company.json("report")
    passed = True
    for check in morning.CHECKS:
        for holds, text in check(company, endpoint, report):
            print(f"{'ok' if holds else 'FAILED':<7}{text}", flush=True)
            passed &= holds
    return passed


def inside(folder):
    with Endpoint("sk-ant-0123456789-night").serving() as endpoint:
        company = Company(folder, folder / "disk")
        try:
            return 0 if play(company, endpoint) else 1
        finally:
            company.signal_all(signal.SIGKILL)
            (folder / "notices.json").write_text(json.dumps(endpoint.notices, indent=1))
            with suppress(OSError):  # the disk ends with its namespace
                shutil.copytree(company.data / "record", folder / "record")


def prepare(folder, uid, gid):
    """Needs the namespaces' root, whom the sandbox must not inherit from another user."""
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    (disk := Path(folder, "disk")).mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=600m", "night", disk], check=True)
    as_user = [] if uid == "0" else ["unshare", f"--map-user={uid}", f"--map-group={gid}"]
    command = [*as_user, sys.executable, "-m", "tests.night", "--inside", folder]
    os.execvp(command[0], command)


def main():
    if missing := install_all(["node", "claude"]):
        return "\n".join(missing)
    folder = tempfile.mkdtemp(prefix="night-")
    say(f"the node's output is in {folder}/node.log")
    words = ["--prepare", folder, str(os.getuid()), str(os.getgid())]
    if not (code := subprocess.call([*UNSHARE, "-m", sys.executable, "-m", "tests.night", *words])):
        shutil.rmtree(folder)
    return code


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--prepare", *words]:
            prepare(*words)
        case ["--inside", folder]:
            sys.exit(inside(Path(folder)))
        case []:
            sys.exit(main())
    sys.exit(__doc__)
