"""The node refuses verbs that are for people to the processes of turns."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from actors.admin import Caller
from crewlet.node.verbs.callers import started_by_turn
from tests.features.approvals.office import Office, in_office
from tests.features.outbound.scene import play
from tests.node import operated

pytestmark = pytest.mark.real


@contextmanager
def child(script: str = "echo $$; read _", **options) -> Iterator[int]:
    """Start a shell that prints a pid, and whose processes end when their input closes."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(["/bin/sh", "-c", script], **pipes, **options) as process:
        yield int(process.stdout.readline())


ORPHAN = "exec 3<&0; pid=$( (read _ <&3) >/dev/null & echo $!); echo $pid; read _"


@pytest.mark.certifies(295)
def test_a_turns_processes_are_recognised() -> None:
    for script in ("echo $$; read _", ORPHAN):
        with child(script, start_new_session=True) as pid:
            assert started_by_turn(pid, turn_running=False)
    with child(ORPHAN, env={"CREWLET_TURN_ID": "turn-1"}) as pid:
        assert started_by_turn(pid, turn_running=False)
    with child() as pid:
        assert started_by_turn(pid, turn_running=True)
        assert not started_by_turn(pid, turn_running=False)
    assert started_by_turn(pid, turn_running=False), "a caller that is gone"
    for pid in (0, os.getpid(), os.getppid()):
        assert not started_by_turn(pid, turn_running=True)


@pytest.mark.certifies(295)
@pytest.mark.skipif(sys.platform != "linux", reason="needs the caller's pid")
def test_a_turns_process_can_neither_answer_nor_change_the_rules(monkeypatch) -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge it")
        (row,) = await office.waiting()
        answer = {"handle": "dev", "run_id": row["run_id"], "text": "yes"}
        monkeypatch.setattr(operated, "ANN", Caller(1000, "ann", pid=pid))
        for verb, args in [
            ("run.answer", answer),
            ("on", {"node": "n1", "verb": "run.answer", "args": answer}),
            ("on", {"node": "n2", "verb": "run.answer", "args": answer}),
            ("apply", {"text": "name: X", "name": "x.yaml"}),
            ("webhook.test", {"source": "github"}),
        ]:
            assert (await office.first.refused(verb, **args)).code == "people_only"
        assert await office.waiting() == [row] and not office.made

    with child(start_new_session=True) as pid:
        in_office(test, more="approvers: [ada]", nodes=("n1", "n2"))


@pytest.mark.parametrize(
    ("keys", "refused"),
    [
        ("tools: {git: {command: [git-mcp], write: [merge], insiders: [merge]}}", True),
        ("memory: true, handler: {openai: {model: m, base_url: 'http://127.0.0.1/v1'}}", True),
        ("budget: {day: 5 USD}", False),
        ("goal: Work", False),
    ],
)
def test_a_turn_cannot_gain_insiders_tools_by_sending_a_task(monkeypatch, keys, refused) -> None:
    async def test(scene) -> None:
        monkeypatch.setattr(operated, "ANN", Caller(1000, "ann", pid=pid))
        node, task = operated.Operated(scene.node), {"handle": "dev", "text": "merge it"}
        if refused:
            assert (await node.refused("send", **task)).code == "people_only"
        else:
            assert await node.ask("send", **task)

    with child(start_new_session=True) as pid:
        play(test, f"name: O\nroles: [{{name: Dev, {keys}}}]")


def test_a_turn_cannot_replace_a_company_that_has_no_rules(monkeypatch) -> None:
    async def test(scene) -> None:
        monkeypatch.setattr(operated, "ANN", Caller(1000, "ann", pid=pid))
        for verb in ("apply", "revision.try"):
            refusal = await operated.Operated(scene.node).refused(verb, text="name: X")
            assert refusal.code == "people_only"

    with child(start_new_session=True) as pid:
        play(test, "name: O\nroles: [{name: Dev}]")
