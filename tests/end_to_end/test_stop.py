"""A node obeys Ctrl-C and service stops at any moment, also as process 1, and repeats no finished
turn."""

import os
import pty
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from tests.end_to_end.commands import has_ended, servers_below
from tests.end_to_end.harness import SECRET, UP_WITHIN_S, Company, Running, until

pytestmark = pytest.mark.real


@pytest.mark.field("C17")
@pytest.mark.certifies(72)
def test_ctrl_c_in_a_terminal_lets_turns_end(tmp_path: Path) -> None:
    company = Company(tmp_path)
    master, slave = pty.openpty()
    command = [sys.executable, "-m", "crewlet", "up", str(company.file)]
    process = subprocess.Popen(
        [*command, "--data", str(company.data), "--port", "0"],
        stdin=slave,
        stdout=slave,
        stderr=slave,
        env={**os.environ, "T_SECRET": SECRET},
        start_new_session=True,
        preexec_fn=lambda: __import__("fcntl").ioctl(0, __import__("termios").TIOCSCTTY, 0),
    )
    node = Running(company, process)
    try:
        until(node.try_status, UP_WITHIN_S, why="the node answers")
        node.send("dev", "wait")
        node.send("ops", "wait")
        until(lambda: len(company.lines("start")) == 2, why="both turns run")
        os.write(master, b"\x03")
        node.draining()
        company.end_waits()
        assert process.wait(25) == 0
    finally:
        node.end()
        os.close(master)
        os.close(slave)
    assert len(company.lines("end")) == 2, "the commands outlived the terminal's signal"
    with company.running() as again:
        again.idle()
        completed = again.events("agent_turn_completed")
        assert len([row for row in completed if row["outcome"] == "ack"]) == 2
    assert len(company.lines("start")) == 2, "neither runs again"


@pytest.mark.field("C17")
def test_a_stop_of_the_whole_group_loses_nothing(tmp_path: Path) -> None:
    company = Company(tmp_path)
    node = company.start()
    sent = [node.send("dev", "quick"), node.send("ops", "wait")]
    until(lambda: node.events("agent_turn_completed"), why="one turn is finished, and recorded")
    until(lambda: company.lines("start", "ops"), why="the other runs")
    parent = psutil.Process(node.process.pid)
    for process in [parent, *parent.children(recursive=True)]:
        with suppress(psutil.NoSuchProcess):
            process.send_signal(signal.SIGTERM)
    node.process.wait(40)
    company.end_waits()
    with company.running() as again:
        again.idle()
    ended = [event for row in company.lines("end") for event in row["events"]]
    assert set(sent) <= set(ended)
    assert ended.count(sent[0]) == 1, "what had finished does not run again"


@pytest.mark.certifies(72)
def test_a_drain_requeues_what_it_does_not_start(tmp_path: Path) -> None:
    company = Company(tmp_path)
    node = company.start()
    node.send("dev", "wait")
    until(lambda: company.lines("start", "dev"), why="the turn runs")
    later = [node.send("dev", f"later {n}") for n in range(5)]
    node.process.terminate()
    node.draining()
    company.end_waits()
    assert node.process.wait(25) == 0
    assert len(company.lines("end", "dev")) == 1
    with company.running() as again:
        again.idle()
    ended = [event for row in company.lines("end", "dev") for event in row["events"]]
    assert sorted(ended[1:]) == sorted(later)


def test_a_second_signal_leaves_at_once(tmp_path: Path) -> None:
    company = Company(tmp_path)
    node = company.start()
    node.send("dev", "sleep 30")
    until(lambda: company.lines("start", "dev"), why="the turn runs")
    children = psutil.Process(node.process.pid).children(recursive=True)
    node.process.send_signal(signal.SIGINT)
    node.draining()
    assert node.stop(signal.SIGINT, within_s=15) == 128 + signal.SIGINT, "before the turn ends"
    until(lambda: all(map(has_ended, children)), 10, why="no broker and no command is left behind")


@pytest.mark.field("C35")
def test_followers_do_not_hold_up_the_exit(tmp_path: Path) -> None:
    company = Company(tmp_path)
    node = company.start()
    follower = subprocess.Popen(
        [sys.executable, "-m", "crewlet", "events", "--follow", "-o", "jsonl"]
        + ["--data", str(company.data)],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    assert follower.stdout is not None
    try:
        until(lambda: b"agent_turn" in _followed(node, follower), why="the follower prints a turn")
        assert node.stop() == 0
        assert follower.wait(25) == 0
    finally:
        follower.kill()
        node.end()


def _followed(node: Running, follower: subprocess.Popen[bytes]) -> bytes:
    """Send until the follower prints a line, because it is unknown when it has subscribed."""
    assert follower.stdout is not None
    os.set_blocking(follower.stdout.fileno(), False)
    node.send("dev", "for the follower")
    time.sleep(0.2)
    return follower.stdout.read() or b""


@pytest.mark.field("C44")
@pytest.mark.parametrize("after_s", [0.15, 0.3, 0.6, 1.0, 1.6, 2.5])
@pytest.mark.sampled(every=2)
def test_a_stop_during_the_start_is_obeyed(tmp_path: Path, after_s: float) -> None:
    company = Company(tmp_path)
    node = company.start(wait=False)
    time.sleep(after_s)  # chooses the moment under test; not synchronisation
    # On a busy machine the interpreter may not have reached crewlet's first line by now. CPU time
    # bounds that wait, so handlers that are installed after the imports still fail the test.
    process = psutil.Process(node.process.pid)
    until(lambda: _catches_sigterm(process.pid) or sum(process.cpu_times()[:2]) >= 0.3)
    node.process.send_signal(signal.SIGTERM)
    assert node.process.wait(25) == 0, company.log.read_text()[-2000:]
    until(lambda: not servers_below(company.data), why="no broker is left behind")
    with company.running() as again:
        assert again.try_status()


def _catches_sigterm(pid: int) -> bool:
    caught = Path(f"/proc/{pid}/status").read_text().partition("SigCgt:")[2].split()[0]
    return bool(int(caught, 16) >> (signal.SIGTERM - 1) & 1)


def _is_zombie(one: psutil.Process) -> bool:
    """Whether the process is a zombie; False if it was reaped after it was listed."""
    try:
        return one.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


@pytest.mark.field("C44")
def test_as_process_1_it_stops_and_reaps(tmp_path: Path) -> None:
    unshare = shutil.which("unshare")
    can = unshare and subprocess.run([unshare, "-pf", "--mount-proc", "true"], check=False)
    if not can or can.returncode:
        pytest.skip("this machine makes no pid namespaces (unshare -pf --mount-proc)")
    company = Company(tmp_path)
    forker = tmp_path / "fork.py"
    forker.write_text(
        "import os, sys, time\n"
        "if os.fork() == 0:\n"
        "    if os.fork() == 0:\n"
        "        os.setsid(); time.sleep(0.3); os._exit(0)\n"
        "    os._exit(0)\n"
        "os.wait(); print('done')\n"
    )
    text = company.file.read_text().splitlines()
    text = [
        f"  command: [{sys.executable}, {forker}]" if "command:" in line else line for line in text
    ]
    company.file.write_text("\n".join(text))
    process = subprocess.Popen(
        [str(unshare), "-pf", "--mount-proc", "--kill-child", sys.executable, "-m"]
        + ["crewlet", "up", str(company.file), "--data", str(company.data)]
        + ["--port", "0", "--quiet"],
        env={**os.environ, "T_SECRET": SECRET},
        start_new_session=True,
    )
    node = Running(company, process)
    try:
        until(node.try_status, UP_WITHIN_S, why="the node answers")
        for n in range(20):
            node.send("dev", f"fork {n}")
        node.idle()
        inside = until(lambda: psutil.Process(process.pid).children(), why="process 1 of inside")[0]

        def zombies() -> int:
            return sum(_is_zombie(one) for one in inside.children(recursive=True))

        until(lambda: zombies() == 0, 20, why="orphans are reaped")
        inside.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0
    finally:
        node.end()
