"""A host that forks after it has used crewlet shares no id and no lock with its children."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.real, pytest.mark.quick]

IDS = """
import os, sys
from crewlet.events.ids import new_id, new_span, new_token

def draw(count):
    for _ in range(count):
        print(new_id(), new_span(), new_token(), flush=True)

for count in (1, 300, 1):
    draw(count)
    if os.fork():
        os.wait()
        break
draw(10)
"""

LOCKS = """
import fcntl, os
from actors.forks import drop_at_fork

until_exit, held = os.pipe()
for _ in range(2):
    lock = open("lock", "w")
    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    drop_at_fork(lock)
    started, starts = os.pipe()
    if not os.fork():
        os.close(held)
        os.write(starts, b"x")
        os.read(until_exit, 1)
        os._exit(0)
    os.read(started, 1)
    lock.close()
fcntl.flock(open("lock"), fcntl.LOCK_EX | fcntl.LOCK_NB)
print("free")
"""


def printed_by(program, folder):
    return subprocess.check_output([sys.executable, "-c", program], cwd=folder, text=True).split()


def test_four_generations_of_processes_draw_no_id_twice(tmp_path):
    ids = printed_by(IDS, tmp_path)
    assert len(set(ids)) == len(ids) == 3 * (302 + 4 * 10)


def test_no_living_child_keeps_a_lock_that_its_parent_has_closed(tmp_path):
    assert printed_by(LOCKS, tmp_path) == ["free"]
