"""The runtime's commands, their exit codes, and the fields of `-o json`.

Commands run in this process, against two nodes that share an in-memory broker on another
thread. `up` and the commands that follow a stream run as processes.
"""

import asyncio
import io
import json
import os
import re
import runpy
import select
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path

from support import compare, fields, poll, request, until

import crewlet
from crewlet import logs
from crewlet.broker.memory import MemoryBroker
from crewlet.company import ApiSettings, NodeIdentity

COMPANY = """
name: Acme
roles:
  - {name: Developer, handle: dev, placement: {node: n1}}
  - {name: Tester, handle: qa, placement: {node: n1}}
  - {name: Builder, handle: builder, placement: {node: n1}}
  - {name: Mover, handle: mover}
  - name: Clock
    handle: clock
    schedules: [{name: leap, cron: "0 0 29 2 *", text: Leap}]
integrations:
  generic:
    notes: {secret: "${NOTES_TOKEN}", header: Token, verify: token, conversation: id, addressed: to}
"""
printed = {}


def call(*words):
    """Run `python -m crewlet WORDS` in this process; return exit code, stdout and stderr."""
    out, err = (io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True) for _ in range(2))
    sys.argv = ["crewlet", *map(str, words)]
    with redirect_stdout(out), redirect_stderr(err):
        try:
            runpy.run_module("crewlet", run_name="__main__")
        except SystemExit as exit:
            return exit.code or 0, out.buffer.getvalue().decode(), err.buffer.getvalue().decode()
    raise AssertionError("the command did not exit")


def query(line, *words, code=0):
    """The JSON that a command prints."""
    result = call(*line.split(), *words, "-o", "json")
    assert result[0] == code, (line, words, result)
    return json.loads(result[1])


def run(line, *words, code=0):
    """`query`, and note the fields of the answer under `line`."""
    return note(line, query(line, *words, code=code))


def note(subject, answer):
    assert answer, f"{subject} printed nothing, so its fields are not checked"
    printed[subject] = sorted({*printed.get(subject, ()), *fields(answer)})
    return answer


@contextmanager
def process(line):
    command = [sys.executable, "-m", "crewlet", *line.split()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        try:
            yield child
        finally:
            child.terminate()


class Fleet:
    """Two nodes on a thread. The text of a task says what its turn does."""

    def __init__(self):
        self.loop = asyncio.new_event_loop()
        self.turns, self.go = [], threading.Event()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        self.broker, self.nodes = MemoryBroker(), []

    def wait(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(60)

    async def start(self, name):
        settings = crewlet.NodeSettings(node=NodeIdentity(id=name), api=ApiSettings(port=0))
        broker = self.broker.client(name)
        node = crewlet.Node(
            "acme.yaml", turn=self.turn, settings=settings, data=name, broker=broker
        )
        await node.start()
        self.nodes.append(node)

    async def turn(self, turn):
        self.turns.append(turn)
        if turn.text == "block":
            await until(self.go.is_set)
        if turn.text == "poison" and not self.go.is_set():
            return crewlet.Defer("never", retry_after_s=0)
        if turn.seat.handle == "builder" and turn.events[0].type == "external_notification":
            return crewlet.Suspend("b1")
        if turn.text == "suspend":
            return crewlet.Suspend("b2")
        return "done"

    def notify(self):
        body, headers = '{"id": "7", "to": "builder"}', {"Token": os.environ["NOTES_TOKEN"]}
        sent = request(self.nodes[0].url, "POST", "/webhooks/generic/notes", body, headers)
        assert self.wait(sent)[0] == 202


def seat(handle):
    return next(row for row in query("seats") if row["handle"] == handle)


def idle(handle):
    row = seat(handle)
    return (row["state"], row["waiting"], row["in_flight"]) == ("idle", 0, 0)


def reasons(handle):
    """Note the output of `why` and the state of the seat."""
    run("seat show", handle)
    codes = [reason["code"] for reason in run("why", handle)]
    state = re.sub(r"^working .*", "working", seat(handle)["state"])
    printed.setdefault("values", []).append(f"why: {codes[0]}, state: {state}")


def without_a_node():
    run("version")
    assert query("check acme.yaml") == []
    Path("bad.yaml").write_text("name: A\nrols: []\n")
    run("check bad.yaml --node bad.yaml", code=1)
    for shape in ("company", "node", "turn", "event"):
        code, out, _ = call("schema", shape)
        assert code == 0 and json.loads(out)
    summary = query("simulate --seed 17 --minutes 0.1 --profile mail --trace t.jsonl --no-shrink")
    # The rare events that a seed meets are no part of the interface.
    assert isinstance(summary["sometimes"], dict)
    summary["figures"].pop("excused", None)
    note("simulate", summary | {"sometimes": {}})
    note(
        "simulate --trace", [json.loads(line) for line in Path("t.jsonl").read_text().splitlines()]
    )
    assert query("simulate --seeds 1..1 --minutes 0.1 --jobs 1 --shrink")["seeds"] == 1
    assert call("simulate")[0] == call("no-such-command")[0] == 2
    assert call("seats", "--data", "empty")[0] == 3


def inspection(fleet):
    run("send dev block --sender ann")
    turn = poll(lambda: fleet.turns)[0]
    run("send dev second")
    for line in ("seats", "ps", "inflight", "tree", "consumer ls", "status"):
        run(line)
    for line in ("top --once --every 1", "lease ls", "node ls", "schedule ls"):
        run(line)
    run("inbox peek dev")
    assert len(run("inbox peek dev 1 --whole")) == 1
    reasons("dev")
    assert call("status", "--output", "table")[0] == 0
    assert json.loads(call("ps", "-o", "jsonl")[1])["seat"] == "dev"
    assert run("shell -c", "status")["node"] == "n1"

    query("seat hold qa")
    run("ask qa Ready? --turn", turn.turn_id)
    (channel,) = run("channel ls")
    run("channel show", channel["channel"])
    fleet.go.set()
    query("seat release qa")
    poll(lambda: any(one.events[0].type == "a2a_message" for one in fleet.turns))
    poll(lambda: not query("channel ls") and idle("dev") and idle("qa"))
    run("channel ls --all")
    reasons("dev")


def seat_commands():
    for do, undo in (
        ("seat hold dev key", "seat release dev key"),
        ("seat quiesce dev", "seat unquiesce dev"),
        ("seat pause dev --stop-running", "seat resume dev"),
        ("seat detach dev", "seat attach dev"),
        ("seat delete dev --yes dev", "seat attach dev"),
    ):
        assert run(do)[0]["changed"], do
        poll(lambda: seat("dev")["state"] != "idle")
        reasons("dev")
        assert run(undo)[0]["changed"], undo
        poll(lambda: idle("dev"))
    run("tell dev hold --box reflect --reason slow")
    run("tell dev lift --box reflect --reason slow")
    run("tell router describe")
    assert call("seat", "delete", "dev")[0] == call("send", "unknown", "hello")[0] == 3
    assert call("seat", "delete", "dev", "--yes", "qa")[0] == 2


def long_runs(fleet):
    def state_becomes(run_id, state):
        poll(lambda: (run_id, state) in {(r["run_id"], r["state"]) for r in query("run ls")})

    fleet.notify()
    state_becomes("b1", "running")
    poll(lambda: seat("builder")["in_flight"] == 0)
    run("run ls builder")
    reasons("builder")
    run("run ask builder b1 Which?")
    state_becomes("b1", "asking")
    fleet.notify()
    state_becomes("b1", "resuming")
    run("run take builder b1")
    run("run show builder b1")
    run("run complete builder b1 green")
    state_becomes("b1", "completed")
    query("send builder suspend")
    state_becomes("b2", "running")
    run("run fail builder b2 lost")
    state_becomes("b2", "failed")


def dead_letters(fleet):
    fleet.go.clear()
    for _ in range(3):
        query("send qa poison")
    poll(lambda: len(query("dlq list")) == 3)
    fleet.go.set()
    first, second, _ = (row["id"] for row in run("dlq list --limit 10"))
    run("dlq show", first)
    assert not run("dlq replay --all --dry-run")[0]["replayed"]
    assert run("dlq replay", first)[0]["replayed"]
    assert call("dlq", "replay", first)[0] == call("dlq", "drop", second)[0] == 3
    run("dlq drop --yes", second, "999", code=4)
    run("dlq drop --all --yes")
    assert query("dlq list") == []


def fleet_commands(fleet):
    fleet.wait(fleet.start("n2"))
    poll(lambda: [row["state"] for row in query("node ls")] == ["serving"] * 2)
    assert run("status --on n2")["node"] == "n2"
    os.environ["CREWLET_ON"] = "n2"
    assert query("status")["node"] == "n2"
    del os.environ["CREWLET_ON"]
    # The command is refused while placement moves the seat on its own.
    poll(lambda: call("seat", "move", "mover", "n2")[0] == 0)
    poll(lambda: seat("mover")["owner"] == "n2")
    run("seat move mover n1")
    poll(lambda: seat("mover")["owner"] == "n1")
    run("node label zone=west --on n2")
    run("node drain n2 --wait")
    poll(lambda: all(row["owner"] == "n1" for row in query("seats")))
    run("node undrain n2")

    Path("next.yaml").write_text(COMPANY.replace("name: Mover", "name: Walker") + "mission: Go\n")
    run("apply next.yaml --dry-run")
    assert run("apply next.yaml --wait --timeout 60")["revision"] == 2
    run("revision ls")
    assert run("revision show 1")["text"] == COMPANY
    run("revision diff 1 2")


def events():
    assert len(run("events --last 2 --type org_started")) == 2
    for event in query("events --last 1000"):
        note(f"events: {event['type']}", event)


def streams():
    def read_line(child):
        """Cause work until the child, which is still starting, prints a line."""

        def ready():
            query("send dev step")
            return select.select([child.stdout], [], [], 0.2)[0]

        poll(ready)
        return json.loads(child.stdout.readline())

    with (
        process("trace on dev -o jsonl") as trace,
        process("events -f --type agent_turn_* --last 0 -o jsonl") as follower,
    ):
        step = read_line(trace)
        assert isinstance(step["effects"], list)
        note("trace on", step | {"effects": []})
        run("trace off dev")
        trace.communicate(timeout=60)
        assert trace.returncode == 0
        assert read_line(follower)["type"].startswith("agent_turn_")
        follower.send_signal(signal.SIGINT)
        follower.communicate(timeout=60)
        assert follower.returncode == 130


def real_node():
    Path("node.yaml").write_text("node: {id: real}\n")
    with process("up --node node.yaml --data real --port 0 --apply --quiet -o jsonl") as up:
        assert note("up", json.loads(up.stdout.readline()))["pid"] == up.pid
        poll(lambda: call("status", "--data", "real")[0] == 0)
        assert query("status --data real")["node"] == "real"
        assert Path("real/stream/run/nats-server.log").exists()
        run("drain --data real")
        assert up.wait(60) == 0


def stalled_node():
    """`up` exits with 75 when a handler blocks its loop for longer than a lease lasts."""
    Path("stall.py").write_text("import time\nasync def work(turn):\n    time.sleep(60)\n")
    Path("stall.yaml").write_text("name: A\nroles: [{name: dev}]\nhandler: {python: 'stall:work'}")
    Path("short.yaml").write_text("stream: {type: memory}\nlease: {ttl_s: 2}\n")
    with process("up stall.yaml --node short.yaml --data stall --port 0 --quiet") as up:
        poll(lambda: up.poll() or call("send", "dev", "stall", "--data", "stall")[0] == 0)
        assert up.wait(60) == 75


def main():
    logs.configure()
    os.environ.update(CREWLET_DATA="n1", NOTES_TOKEN="a-token-of-the-test")
    Path("acme.yaml").write_text(COMPANY)
    without_a_node()
    real_node()
    stalled_node()
    fleet = Fleet()
    try:
        fleet.wait(fleet.start("n1"))
        poll(lambda: all(row["state"] == "idle" for row in query("seats")))
        inspection(fleet)
        seat_commands()
        long_runs(fleet)
        dead_letters(fleet)
        fleet_commands(fleet)
        events()
        streams()
    finally:
        fleet.go.set()
        for node in fleet.nodes:
            fleet.wait(node.stop())
    compare("command_line", printed)


main()
