"""A turn runs a command that waits for turns, without a deadlock. Uses real processes."""

import json
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import pytest

from tests.cli.conftest import COMMAND, Shell

pytestmark = pytest.mark.real

AGENT = """
import json, os, subprocess, sys, time
turn = json.load(sys.stdin)
if turn["seat"]["handle"] == "ops":
    run = subprocess.run(COMMAND + [WORDS], capture_output=True, text=True, timeout=60)
    while os.path.exists("stay"):
        time.sleep(0.05)
    print(json.dumps({"code": run.returncode, "error": run.stderr}))
else:
    while not os.path.exists("go"):
        time.sleep(0.05)
    print("done")
"""

COMPANY = """
name: Acme
handler: {command: [PYTHON, agent.py]}
roles:
  - {name: Dev, handle: dev}
  - {name: Ops, handle: ops}
"""

WITHIN_S = 40.0


@pytest.fixture
def up(shell: Shell) -> Iterator[Callable[[list[str]], None]]:
    """Return a function that starts a node whose seat `ops` runs the given command in a turn."""
    started: list[subprocess.Popen[bytes]] = []

    def start(words: list[str]) -> None:
        line = f"COMMAND = {COMMAND!r}\n" + AGENT.replace("[WORDS]", repr(words))
        (shell.folder / "agent.py").write_text(line)
        company = COMPANY.replace("PYTHON", sys.executable)
        (shell.folder / "acme.yaml").write_text(company)
        left = "".join(line for line in company.splitlines(True) if "Ops" not in line)
        (shell.folder / "without-ops.yaml").write_text(left)
        command = [*COMMAND, "up", "acme.yaml", "--port", "0", "--quiet"]
        with (shell.folder / "log").open("wb") as log:
            process = subprocess.Popen(
                command, cwd=shell.folder, env=shell.environment(), stdout=log, stderr=log
            )
        started.append(process)
        until(lambda: shell.run("status").returncode == 0)
        until(lambda: all(row["owner"] for row in rows(shell, "seats")))

    yield start
    for process in started:
        process.send_signal(signal.SIGTERM)
        try:
            process.wait(WITHIN_S)
        finally:
            process.kill()


def until(true: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WITHIN_S
    while not true():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def rows(shell: Shell, *words: str) -> list[dict[str, object]]:
    run = shell.run(*words, "-o", "jsonl")
    assert run.returncode == 0, run.stderr
    return [json.loads(row) for row in run.stdout.splitlines()]


def ended(shell: Shell, seat: str) -> list[dict[str, object]]:
    events = rows(shell, "events", "--last", "1000", "--type", "agent_turn_completed")
    return [event for event in events if event["agent_role"] == seat]


def worked(shell: Shell, seat: str) -> int:
    """Count the messages that the seat's completed turns handled."""
    triggers = [event["triggers"] for event in ended(shell, seat)]
    return sum(len(each) for each in triggers if isinstance(each, list))


@pytest.mark.field("C11")
@pytest.mark.parametrize(
    "words",
    [
        ["node", "drain", "--wait"],
        pytest.param(["shell", "-c", "seat quiesce ops"], marks=pytest.mark.long),
    ],
    ids=" ".join,
)
def test_a_turn_that_requests_a_drain_completes_once(
    shell: Shell, up: Callable[[list[str]], None], words: list[str]
):
    up(words)
    for n in range(3):
        assert shell.run("send", "dev", f"work {n}").returncode == 0
    until(lambda: bool(rows(shell, "ps")))
    assert shell.run("send", "ops", "repair, then ask").returncode == 0
    if "drain" in words:
        until(lambda: rows(shell, "status")[0]["state"] == "draining")
        assert {row["seat"] for row in rows(shell, "ps")} == {"dev", "ops"}, (
            "the drain must wait for dev"
        )
        (shell.folder / "go").touch()
    until(lambda: bool(ended(shell, "ops")))
    (shell.folder / "go").touch()
    (own,) = ended(shell, "ops")
    answer = json.loads(str(own["answer"]))
    assert (own["outcome"], answer["code"]) == ("ack", 0)
    if "drain" in words:
        assert rows(shell, "ps") == [], "--wait returned while a turn was running"
        assert shell.run("node", "undrain").returncode == 0
    until(lambda: worked(shell, "dev") == 3)
    assert {event["outcome"] for event in ended(shell, "dev")} == {"ack"}
    assert len(ended(shell, "ops")) == 1


@pytest.mark.long
@pytest.mark.field("C11")
def test_a_turn_whose_seat_a_revision_removes_completes_once(
    shell: Shell, up: Callable[[list[str]], None]
):
    apply = ["apply", "without-ops.yaml", "--wait"]
    up(apply)
    (stay := shell.folder / "stay").touch()
    assert shell.run("send", "ops", "repair, then ask").returncode == 0
    until(lambda: bool(rows(shell, "ps")))
    assert shell.run(*apply).returncode == 0
    assert not ended(shell, "ops")
    stay.unlink()
    until(lambda: bool(ended(shell, "ops")))
    (own,) = ended(shell, "ops")
    answer = json.loads(str(own["answer"]))
    assert (own["outcome"], answer["code"]) == ("ack", 3), "only a person may apply a file"
    assert "turn" in answer["error"]
    assert [row["handle"] for row in rows(shell, "seats")] == ["dev"]
