"""A support desk on a node's own process: `kill -9`, commands, both clients and a backup."""

import json
import subprocess
import sys
from collections import Counter
from contextlib import closing

import httpx2
import pytest

from crewlet import Client
from crewlet.errors import NodeRefused, TaskFailed
from crewlet.storage import sqlite
from crewlet.storage.event_store.copies import RECORD_FOLDER
from tests.client.nodes import OnNewLoops, Served
from tests.end_to_end.harness import until
from tests.end_to_end.test_single_node import crewlet

pytestmark = pytest.mark.real

SECRET = "tok-4242-4242"

HANDLER = """
import os, signal, time
from pathlib import Path
from crewlet import Suspend

HERE = Path(__file__).parent
CRASHES = (HERE / "crash").exists()

def effect(name, key):
    with (HERE / "calls").open("a") as calls:
        print(name, key, file=calls)
    if name == "mail" and CRASHES:
        while (HERE / "crash").exists():  # until the sender has its receipt
            time.sleep(0.001)
        os.kill(os.getpid(), signal.SIGKILL)
    return {"card": "tok-4242" + "-4242"}

def turn(turn):
    if turn.text == "hello":
        return "Hello\\x1b[31m\\nthere"
    if turn.text == "wait":
        free = lambda key, value: effect("free", key)
        turn.step_blocking("hold", lambda key: effect("hold", key), undo=free)
        verdict = turn.wait_blocking("manager", timeout_s=3600)
        turn.sleep_blocking("rest", 0.1)
        return f"{turn.text}: {len(str(verdict))} {type(verdict).__name__}"
    paid = turn.step_blocking("refund", lambda key: effect("refund", key))
    if turn.text == "ask a manager":
        return Suspend("manager", holds_seat=False)
    turn.step_blocking("mail", lambda key: effect("mail", key))
    return f"refunded to {paid['card'][:3]}"
"""


@pytest.fixture
def desk(tmp_path, monkeypatch, request):
    monkeypatch.setenv("no_proxy", "*")
    if getattr(request, "param", "") == "crashes":
        (tmp_path / "crash").touch()
    served = Served(tmp_path, None)
    (tmp_path / "shouting.py").write_text(HANDLER)
    served.start()
    yield served
    served.node.end()


def calls(desk):
    return [line.split() for line in (desk.folder / "calls").read_text().splitlines()]


def run(desk, *words):
    command = [sys.executable, "-m", "crewlet", *words, "--data", desk.socket]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.quick
@pytest.mark.parametrize("desk", ["crashes"], indirect=True)
@pytest.mark.certifies(3325, 3326, 3342)
def test_a_refund_is_paid_once_through_a_kill_and_its_chat_is_whole(desk):
    client = Client(desk.socket)
    client.send("dev", "refund 7", id="a", conversation="ada")
    (desk.folder / "crash").unlink()
    desk.node.process.wait(60)
    desk.start()
    assert client.request("dev", "refund 7", id="a", conversation="ada") == "refunded to tok"
    refund, first_mail, second_mail = calls(desk)
    assert refund[0] == "refund" and first_mail == second_mail
    (one,) = client.history("dev", "ada").exchanges
    until(lambda: client.history("dev", "ada").complete, why="the crash has cost it nothing")
    assert (one.text, one.answer) == ("refund 7", "refunded to tok")


@pytest.mark.quick
@pytest.mark.certifies(3600, 3601, 3605, 3611, 3612)
def test_each_way_in_signals_a_task_that_has_waited_through_a_kill(desk):
    client = Client(desk.socket)
    for id in "abcde":
        client.send("dev", "wait", id=id, conversation="ada")
    until(lambda: client.status("dev", "e").waits)
    desk.node.process.kill()
    desk.node.process.wait(60)
    desk.start()
    until(lambda: client.status("dev", "e").waits)
    assert "waits for the signal 'manager' until 20" in run(desk, "task", "show", "dev", "a").stdout
    viewer = Client(desk.http, token=desk.new_token("eyes", "viewer"))
    with pytest.raises(NodeRefused, match="operator"):
        viewer.signal("dev", "a", "manager", "no")

    assert client.signal("dev", "a", "manager", SECRET).note == ""
    over_http = OnNewLoops(desk.http, token=desk.new_token("ops"))
    assert over_http.signal("dev", "b", "manager", {"card": SECRET * 80_000}).note == ""
    words = ("task", "signal", "dev", "c", "manager", "--json", "450")
    assert run(desk, *words).returncode == 0
    assert client.signal("dev", "d", "other", SECRET).note == ""
    second = run(desk, "task", "signal", "dev", "d", "other", SECRET)
    assert (second.returncode, "the first counts" in second.stderr) == (3, True)
    client.cancel("dev", "e")
    answers = [over_http.answer("dev", id) for id in "abc"]
    assert answers == ["wait: 13 str", "wait: 1040012 dict", "wait: 3 int"]
    with pytest.raises(TaskFailed, match="cancelled"):
        client.answer("dev", "e")
    assert Counter(name for name, _ in calls(desk)) == {"hold": 5, "free": 1}

    (waiting,) = (row for row in desk.node.call("run.ls") if row["state"] == "running")
    (shown,) = desk.node.call("run.show", handle="dev", run_id=waiting["run_id"])
    assert (shown["task_ids"], bool(shown["deadline"])) == (["d"], True)
    reads = [
        shown,
        second.stdout + second.stderr,
        [desk.node.call("task.show", handle="dev", id=id) for id in "abd"],
        desk.node.call("history.details", limit=500),
        desk.node.call("events", last=5000),
        desk.node.call("task.history", handle="dev", conversation="ada"),
        desk.company.log.read_text(),
    ]
    assert SECRET not in json.dumps(reads)


@pytest.mark.certifies(3337, 3338)
def test_people_see_the_steps_and_only_a_backup_has_their_values(desk):
    client = Client(desk.socket)
    client.send("dev", "ask a manager", id="a", conversation="ada")
    until(lambda: client.status("dev", "a").progress == "waits for the run manager")
    crewlet(desk.company, "backup", "saved")
    desk.node.end()
    desk.socket = desk.company.data = desk.folder / "restored"
    crewlet(desk.company, "restore", "saved")
    desk.start()
    assert run(desk, "run", "complete", "dev", "manager", "yes").returncode == 0
    assert Client(desk.socket).answer("dev", "a") == "refunded to tok"
    assert [name for name, _ in calls(desk)] == ["refund", "mail"]

    shown = run(desk, "task", "show", "dev", "a").stdout
    assert [line.split()[-1] for line in shown.splitlines()[-2:]] == ["refund", "mail"]
    (status,) = desk.node.call("task.show", handle="dev", id="a")
    (page,) = desk.node.call("history.turn", id=status["steps"][0]["turn_id"])
    assert page["steps"] == status["steps"]
    reads = [
        status,
        page,
        desk.node.call("history.details", limit=500),
        desk.node.call("events", last=5000),
        desk.node.call("task.history", handle="dev", conversation="ada"),
        desk.node.call("turn.transcript", id=page["summary"]["id"]),
        desk.node.call("run.show", handle="dev", run_id="manager"),
        run(desk, "seat", "log", "dev", "chat:ada", "-o", "json").stdout,
        desk.company.log.read_text(),
    ]
    assert SECRET not in json.dumps(reads)


@pytest.mark.certifies(3342, 3345)
def test_each_way_in_reads_the_history_and_a_viewer_cannot(desk):
    token = desk.new_token("web")
    for id in "abc":
        Client(desk.socket).request("dev", "hello", id=id, conversation="user:7", sender="ada")
    for kind in (Client, OnNewLoops):
        for way in (desk.socket, desk.http):
            client = kind(way, token=token)
            newest = client.history("dev", "user:7", limit=2)
            oldest = client.history("dev", "user:7", before=newest.before)
            assert [one.id for one in (*oldest.exchanges, *newest.exchanges)] == ["a", "b", "c"]
            assert (oldest.before, oldest.complete) == ("", True)
            for args, rule in [
                (("nobody", "c"), "no seat 'nobody'"),
                (("a/b", "c"), "not the handle"),
                (("dev", "a&b"), "a conversation's name"),
                (("dev", "c", 5, "stale"), "of the previous page"),
            ]:
                with pytest.raises(NodeRefused, match=rule):
                    client.history(*args)
    with pytest.raises(NodeRefused, match="needs the role operator"):
        Client(desk.http, token=desk.new_token("eyes", "viewer")).history("dev", "user:7")
    assert httpx2.get(f"{desk.http}/history/dev?conversation=user:7").status_code == 401

    shown = run(desk, "history", "dev", "user:7", "--limit", "1")
    assert shown.stdout.endswith("ada (c)\n    hello\ndev: done\n    Hello\\x1b[31m\n    there\n\n")
    page = run(desk, "history", "dev", "user:7", "--before", shown.stderr.split()[-1], "-o", "json")
    assert [one["id"] for one in json.loads(page.stdout)["exchanges"]] == ["a", "b"]
    assert "no recorded task" in run(desk, "history", "dev", "unknown").stderr
    assert run(desk, "history", "dev", "a b").returncode == 2
    assert run(desk, "history", "nobody", "c").returncode == 3


@pytest.mark.certifies(3344)
def test_a_task_that_a_crash_has_kept_from_the_record_makes_only_its_own_page_partial(desk):
    client = Client(desk.socket)
    for name in ("ada", "bob"):
        client.request("dev", "hello", conversation=name)
    (lost,) = client.history("dev", "ada").exchanges
    desk.node.kill()
    for file in (desk.socket / RECORD_FOLDER).glob("*.db"):
        with closing(sqlite.open_writer(file)) as db, db:
            db.execute("DELETE FROM event WHERE id = ?", (lost.event_id,))
    desk.start()
    until(lambda: client.history("dev", "bob").complete, why="the node has refilled its record")
    page = client.history("dev", "ada")
    assert (page.exchanges, page.complete) == ((), False)
    assert run(desk, "history", "dev", "ada").returncode == 4
