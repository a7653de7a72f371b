"""The timers, cancels and unsent reflections of 0.9.0 go on with today's code, and the reverse."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.client.nodes import serving
from tests.released.checkout import LAST_RELEASE, ROOT, checkout, environment

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]

PROGRAM = Path(__file__).with_name("tasks_program.py")


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), LAST_RELEASE)


@pytest.fixture(params=["old, then new", "new, then old"])
def codes(request, old):
    return (old, ROOT) if request.param == "old, then new" else (ROOT, old)


def play(code, folder, *arguments):
    command = [sys.executable, PROGRAM, *arguments]
    env = environment(code) | {"no_proxy": "*"}
    return json.loads(subprocess.check_output(command, cwd=folder, env=env))


def test_delayed_expiring_and_cancelled_tasks_go_on(codes, tmp_path):
    writer, reader = codes
    due_at = play(writer, tmp_path, "leave_tasks")

    found = play(reader, tmp_path, "finish_tasks")

    assert found["delayed"] == {"far": due_at}
    assert sorted(found["begun"]) == ["due", "in time", "last"]
    assert found["ends"] == {
        "done": "DONE",
        "due": "DUE",
        "in time": "IN TIME",
        "cancelled while delayed": "cancelled",
        "cancelled while waiting": "cancelled",
        "expired": "expired before it began",
        "far": "cancelled",
    }
    assert play(writer, tmp_path, "finish_tasks") == found | {"delayed": {}, "begun": []}


def test_a_turn_that_was_recorded_before_a_crash_is_reflected(codes, tmp_path):
    writer, reader = codes
    assert play(writer, tmp_path, "crash_before_reflection") == ["a"]
    assert play(reader, tmp_path, "await_reflection") == {"reflected": "A", "begun": []}


def test_clients_and_commands_control_tasks_on_a_node_of_the_other_release(codes, tmp_path):
    node, caller = codes
    with serving(tmp_path, environment(node)) as served:
        for name, address in {"socket": served.socket, "http": served.http}.items():
            states = play(caller, tmp_path, "control", address, served.token, f"{name} a&b#c")
            assert states == ["unknown", "delayed", "failed", "done"]

        def crewlet(*words):
            command = [sys.executable, "-m", "crewlet", *words, "--data", served.socket]
            return subprocess.check_output(command, env=environment(caller), text=True)

        crewlet("send", "dev", "never", "--id", "typed", "--delay", "1h", "--expires", "1h")
        assert "typed" in crewlet("task", "ls")
        assert "delayed" in crewlet("task", "show", "dev", "typed")
        assert "cancelled" in crewlet("task", "cancel", "dev", "typed")
        assert (served.calls("never"), served.calls("soon")) == (0, 2)
