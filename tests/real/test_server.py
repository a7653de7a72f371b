"""The guides on deploying, people and backups, in their order, under the example unit."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.real.parts import ROOT

NAMESPACES = ("unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child")

pytestmark = pytest.mark.timeout(900)


def on_an_empty_machine(story, carried):
    if missing := [one for one in ("systemd-analyze", "runuser", "bwrap") if not shutil.which(one)]:
        pytest.skip(f"{missing[0]} is not installed")
    if os.getuid() or Path("/proc/self/uid_map").read_text().split()[-1] == "1":
        pytest.skip("only root can add a second user")
    command = [*NAMESPACES, sys.executable, "-m", "tests.real.server", story, carried]
    subprocess.run(command, cwd=ROOT, stdin=subprocess.DEVNULL, check=True, timeout=420)


@pytest.mark.certifies(2044)
def test_changes_outlast_a_kill_and_the_loss_of_the_machine(tmp_path):
    on_an_empty_machine("first", tmp_path)
    on_an_empty_machine("restored", tmp_path)


@pytest.mark.certifies(2045, 2046)
def test_with_a_read_only_file_no_change_is_undone_in_silence(tmp_path):
    on_an_empty_machine("read_only", tmp_path)
