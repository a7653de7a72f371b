"""A closed terminal drains the node."""

import os
import pty
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.end_to_end.harness import SECRET, Company, Running, until

pytestmark = [pytest.mark.long, pytest.mark.field("R17")]


def test_a_closed_terminal_lets_the_running_turn_finish(tmp_path: Path) -> None:
    company = Company(tmp_path)
    company.log.touch()
    terminal, device = pty.openpty()
    command = [sys.executable, "-m", "crewlet", "up", company.file]
    process = subprocess.Popen(
        [*command, "--data", company.data, "--port", "0"],
        env={**os.environ, "T_SECRET": SECRET},
        stdin=device,
        stdout=device,
        stderr=device,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL),  # also under nohup
    )
    os.close(device)
    node = Running(company, process)
    try:
        node.wait_until_up()
        node.send("dev", "wait")
        until(lambda: company.lines("start"))
        os.close(terminal)
        process.send_signal(signal.SIGHUP)
        until(lambda: (node.try_status() or {}).get("state") == "draining")
        process.send_signal(signal.SIGHUP)  # a second one does not cut the drain short
        company.end_waits()
        assert process.wait(40) == 0
    finally:
        node.end()
    with company.running() as again:
        again.idle()
    assert (len(company.lines("start")), len(company.lines("end"))) == (1, 1)


def test_a_node_under_nohup_ignores_a_hangup(tmp_path: Path) -> None:
    company = Company(tmp_path)
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with company.running() as node:
            node.process.send_signal(signal.SIGHUP)
            node.send("dev", "hello")
            until(company.lines)
            assert node.call("status")[0]["state"] == "serving"
    finally:
        signal.signal(signal.SIGHUP, before)
