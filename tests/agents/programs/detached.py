"""The scenarios of detached runs. `make gate` plays them with a stand-in, `make real` with the
vendors' programs. A test module imports them and provides the fixture `program`."""

import asyncio
import functools
import json
import os
import re
import resource
import signal
import subprocess
import sys
import threading
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import psutil
import pytest

from actors.machines.timing import scaled
from actors.ports import Unavailable
from crewlet.agents.programs.run_folder import RunFolder
from crewlet.company import NodeIdentity, NodeSettings
from crewlet.errors import StoreUnavailable
from crewlet.node import Node
from tests.agents.programs.company import COMMENT, ENV, TESTS, Company, running, until
from tests.agents.workspaces.conftest import person, sh
from tests.agents.workspaces.git_server import BASIC, TOKEN
from tests.doubles import Answer, Vendor
from tests.end_to_end import harness

WITHIN_S = 100
COMMENTS = Answer(calls=[COMMENT])
PUSH = "echo mended > fix.txt; git add fix.txt; git commit -qm Mended; git push -q origin HEAD"
WAIT = "touch waiting; while [ ! -e go ]; do sleep 0.05; done; rm waiting go; echo waited"


@dataclass
class Program:
    """`handler` returns the handler's keys for a vendor's URL, and `shell` a model's command."""

    name: str
    handler: object
    shell: object


class Model(Vendor):
    """Chooses a step by the results in the request, so that a repeated request gets the same."""

    def __init__(self):
        super().__init__(thoughts=0)
        self.steps, self.requests, self.usage = [], [], (1000, 20)

    def next_step(self, asked):
        step = "a side request"
        if asked.tools:
            self.requests.append(json.dumps(asked.body))
            done = sum(one["role"] == "tool" for one in asked.messages)
            step = self.steps[min(done, len(self.steps) - 1)]
        step = step(asked) if callable(step) else step
        return replace(Answer(step) if isinstance(step, str) else step, usage=self.usage)


@pytest.fixture
def model(monkeypatch):
    for name, value in {**ENV, "GIT_TOKEN": TOKEN, "no_proxy": "127.0.0.1"}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setitem(ENV, "GIT_TOKEN", TOKEN)
    with Model().serving() as served:
        yield served


@pytest.fixture
def workspace(origin, site):
    return {"repo": f"{site}/origin.git", "token": "${GIT_TOKEN}", "network": [], "read": []}


@pytest.fixture
def start(program, model, workspace, tmp_path):
    """Return a function that starts a node in this process. No runner outlives the test."""

    @asynccontextmanager
    async def started(more=(), **seat):
        handler = program.handler(model.url) | dict(more)
        try:
            async with running(Acme(tmp_path, handler, **{"workspace": workspace, **seat})) as acme:
                yield acme
        finally:
            for node in ("n1", "n2"):
                await RunFolder(tmp_path / node, "dev").clear()

    return started


def in_loop(test):
    return functools.wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


class Acme(Company):
    lease = scaled()

    def _make_node(self, id):
        settings = NodeSettings(node=NodeIdentity(id=id), lease=self.lease)
        broker, data = self.broker.client(id), self.folder / id
        return Node(
            self.company, turn=self._handle, settings=settings, broker=broker, data=data, web=False
        )

    async def waits(self, node="n1"):
        """Wait until the program is in the command WAIT, and return its run."""
        await until(lambda: asyncio.sleep(0, waiting(self.folder / node)), WITHIN_S)

        async def attended():
            live = [run for run in await self.node.runs.all() if run.process and not run.over]
            return live and live[0].process.pid and live[0]

        return await until(attended)

    def go(self, node="n1"):
        go_on(self.folder / node)

    async def outcome(self, wanted):
        """Wait for a turn of dev with this outcome, and return its event."""

        async def found():
            turns = await self.recorded("agent_turn_completed")
            return [one for one in turns if one.value("outcome", str, "") == wanted]

        return (await until(found, WITHIN_S))[0]

    async def steps(self, turn_id):
        (page,) = await self.ask("turn.transcript", id=turn_id, seat="dev")
        return [(one["kind"], one.get("tool", ""), one["text"]) for one in page["steps"]]

    async def ends(self):
        """The texts of the runs that have failed, and the number of those that have completed."""
        failed, completed = [
            await self.recorded(f"sandbox_run_{n}") for n in ("failed", "completed")
        ]
        return [one.value("text", str, "") for one in failed], len(completed)


def waiting(data):
    return [path.parent for path in data.glob("workspaces/seats/dev/*/waiting")]


def go_on(data):
    for folder in waiting(data):
        (folder / "go").touch()


def forget_waiting(data):
    """The file that a killed WAIT leaves would go back to the program as unpushed work."""
    for folder in waiting(data):
        (folder / "waiting").unlink()


def leftovers(data):
    """The folders and the processes of runs."""
    found = list(data.glob("runs/*"))
    for process in psutil.process_iter(["cwd", "cmdline"]):
        is_a_server = re.search("nats-server|tiny_server", " ".join(process.info["cmdline"] or ()))
        if f"{process.info['cwd']}/".startswith(f"{data}/") and not is_a_server:
            found.append(process)
    return found


def pushed(origin):
    """The subjects of the seat's commits in the repository, and the number of its branches."""
    subjects = sh(origin, "git log --branches=crewlet/* --not trunk --format=%s")
    return subjects.splitlines(), len(sh(origin, "git branch --list 'crewlet/*'").splitlines())


# -- a node in a process of its own ----------------------------------------------------


@contextmanager
def process_company(folder, handler, workspace, write_s):
    server = [sys.executable, "-S", str(TESTS / "tools/tiny_server.py"), str(folder / "board")]
    board = {"command": server, "env": {"AFTER_WRITE_S": str(write_s)}, "write": ["comment"]}
    dev = {"name": "Dev", "handler": handler, "workspace": workspace, "tools": {"board": board}}
    priced = {"openai": "m", "price": {"input": 10, "output": 10}, "context_tokens": 100_000}
    text = {"name": "Acme", "roles": [dev], "models": {"priced": priced}}
    company = harness.Company(folder, json.dumps(text | {"budget": {"day": "50 USD"}}))
    company.nodes = [company.start()]
    try:
        yield company
    finally:
        company.nodes[-1].end()
        asyncio.run(RunFolder(company.data, "dev").clear())
        print(company.log.read_text()[-6000:])  # shown if the test fails


def strike(company, fault, release):
    """Make the fault while a step is under way, and let that step go on during the fault."""
    node = company.nodes[-1]
    if fault == "broker":
        children = psutil.Process(node.process.pid).children()
        next(one for one in children if "nats-server" in one.name()).kill()
        release()
        return
    node.process.send_signal(signal.SIGKILL if fault == "kill" else signal.SIGTERM)
    if fault == "kill":
        node.process.wait(WITHIN_S)
    elif not waiting(company.data):  # a drain must not wait for a command
        release()
    node.process.wait(25)
    release()
    company.nodes.append(company.start())


def survives(program, model, workspace, origin, folder, fault, moment):
    reached, released = threading.Event(), threading.Event()

    def slowly(asked):
        reached.set()
        released.wait(WITHIN_S)
        return COMMENTS

    first = program.shell(WAIT if moment == "command" else "echo looked")
    model.steps = [first, slowly if moment == "request" else COMMENTS, program.shell(PUSH), "done"]
    if moment == "push":
        hook = origin / "hooks/pre-receive"
        hook.write_text("#!/bin/sh\ntouch pushing; while [ ! -e go ]; do sleep 0.05; done\n")
        hook.chmod(0o755)
    handler, board, followed = program.handler(model.url), folder / "board", folder / "followed"
    with process_company(folder, handler, workspace, 3 * (moment == "call")) as company:
        command = [sys.executable, "-m", "crewlet", "send", "dev", "fix it", "--wait"]
        where, follower = ["--data", str(company.data)], None
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen([*command, *where], **pipes) as sender:
            try:
                advice = sender.stderr.readline().split("`")[1].split()
                if moment == "command":  # what `send` advises, through the same fault
                    with followed.open("w") as file:
                        follower = subprocess.Popen([*command[:2], *advice, *where], stdout=file)
                is_there = {
                    "command": lambda: waiting(company.data),
                    "request": reached.is_set,
                    "call": board.exists,
                    "push": (origin / "pushing").exists,
                }
                harness.until(is_there[moment], WITHIN_S)
                if follower is not None:  # it can follow only a run that it has found
                    harness.until(lambda: "echo waited" in followed.read_text(), WITHIN_S)
                strike(
                    company,
                    fault,
                    lambda: (go_on(company.data), released.set(), (origin / "go").touch()),
                )
                answer, said = sender.communicate(timeout=WITHIN_S)
                if follower is not None:
                    assert follower.wait(WITHIN_S) == 0
                    shown = followed.read_text()
                    assert shown.count("echo waited") == 1 and shown.endswith("answer\n    done\n")
            finally:
                for process in filter(None, (sender, follower)):
                    process.kill()
        assert (answer, sender.returncode) == ("done\n", 0), said
        node = company.nodes[-1]
        (run,) = node.call("run.ls")
        (shown,) = node.call("run.show", handle="dev", run_id=run["run_id"])
        (page,) = node.call("turn.transcript", id=shown["turn_id"])
        kinds = [one["type"] for one in node.events() if one["type"].startswith("sandbox_run")]
        assert not leftovers(company.data)
    assert kinds == ["sandbox_run_started", "sandbox_run_completed"]
    assert board.read_text() == "Fixed in 1.2\n" and pushed(origin) == (["Mended"], 1)
    assert len(model.requests) == 4 + ((fault, moment) == ("kill", "request"))
    assert shown["files"] == ["fix.txt"] and shown["commits"][0].endswith(" Mended")
    assert sum("git commit" in one["text"] for one in page["steps"] if one["kind"] == "call") == 1


FAULTS = [
    (fault, moment)
    for fault in ("kill", "drain", "broker")
    for moment in ("call", "command", "request", "push")
]


# -- scenarios on nodes in this process ------------------------------------------------


@pytest.mark.certifies(591)
@in_loop
async def test_a_run_shows_its_steps_while_it_works_and_reads_a_note(start, program, model):
    looking = replace(program.shell(WAIT), text="Looking first.")
    model.steps = [looking, program.shell(f"{PUSH}; git push origin HEAD:trunk"), COMMENTS, "done"]
    async with start({"stall_s": 0.3}) as acme:
        await acme.node.send("dev", "fix it")
        run = await acme.waits()
        turn_id = run.origin.turn_id

        async def shows_the_command():
            return [step for step in await acme.steps(turn_id) if "echo waited" in step[2]]

        async def is_stalled():
            return "run_stalled" in json.dumps(await acme.ask("alarms"))

        await until(shows_the_command)
        await until(is_stalled, within_s=40)
        (listed,) = await acme.ask("run.ls")
        await acme.ask("seat.tell", handle="dev", text="Mind the tests")
        acme.go()
        await acme.outcome("ack")
        steps = await acme.steps(turn_id)
        (steered,) = await acme.recorded("agent_turn_steered")
        assert not await is_stalled()
    assert listed["state"] == "running" and listed["holds"] and "works on n1" in listed["text"]
    assert steps[1] == ("text", "", "Looking first.") and steps[-1] == ("answer", "", "done")
    assert any(kind == "result" and "waited" in text for kind, _, text in steps[2:5])
    accepted, refused = [text for kind, tool, text in steps if (kind, tool) == ("result", "push")]
    assert accepted.endswith(": pushed") and "trunk is not allowed" in refused
    assert sum(kind == "call" and "Fixed in 1.2" in text for kind, _, text in steps) == 1
    assert steps[-2][2].endswith(" Mended\n\nChanged files:\nfix.txt")
    assert steered.value("outcome", str, "") == "delivered"
    assert sum(kind == "note" and "Mind the tests" in text for kind, _, text in steps) == 1
    first_to_know = next(n for n, one in enumerate(model.requests) if "Mind the tests" in one)
    assert first_to_know == (3 if program.name in ("codex", "acp") else 1)


@pytest.mark.certifies(592)
@pytest.mark.parametrize("fault", ["runner", "disk", "machine", "deadline", "orphan", "stop"])
@in_loop
async def test_a_run_that_breaks_fails_once_and_leaves_nothing(
    start, program, model, fault, monkeypatch
):
    model.steps = [program.shell(WAIT), "x" * 3000]
    more = {"deadline": {"timeout_s": 1 if program.name == "stand-in" else 20}}.get(fault, {})
    more |= {"orphan_timeout_s": 0.01} if fault == "orphan" else {}
    async with start(more, retry={"attempts": 1}) as acme:
        data = acme.folder / "n1"
        await acme.node.send("dev", "fix it")
        run = None if fault == "deadline" else await acme.waits()
        if fault in ("machine", "orphan"):
            await acme.node.stop()
        if fault in ("runner", "machine"):
            os.kill(run.process.pid, signal.SIGKILL)
        if fault in ("machine", "orphan"):
            await until(lambda: asyncio.sleep(0, len(leftovers(data)) == 1))
            if fault == "machine":
                monkeypatch.setattr(psutil, "boot_time", functools.partial(float, 1e9))
            forget_waiting(data)
            model.steps = ["made anew"]
            await acme.moved("n1")
            assert (await acme.outcome("ack")).value("answer", str, "") == "made anew"
        elif fault == "disk":
            psutil.Process(run.process.pid).rlimit(resource.RLIMIT_FSIZE, (512, 512))
            acme.go()
            assert "disk" in await acme.held(WITHIN_S)
        elif fault == "stop":
            await acme.ask("run.stop", handle="dev", run_id=run.run_id)
            await acme.outcome("stopped")
        else:
            await acme.outcome("nak")
        await until(lambda: asyncio.sleep(0, not leftovers(data)))
        (why,), completed = await acme.ends()
        assert not any(run["holds"] for run in await acme.ask("run.ls"))
    said = {"runner": "was killed", "machine": "has restarted", "deadline": "timeout after"}
    assert said.get(fault, fault) in why and completed == (fault in ("machine", "orphan"))


def cut_off(client, patch):
    """Let no request of this client reach the broker, until `patch` is undone."""

    def failing(error):
        async def fail(*args, **named):
            await asyncio.sleep(0.05)
            raise error("cut off")

        return fail

    patch.setattr(client, "_reach", failing(Unavailable))
    for name in ("get", "create", "update", "put", "delete", "list", "record"):
        patch.setattr(client.store, name, failing(StoreUnavailable))


@pytest.mark.certifies(593)
@in_loop
async def test_a_run_on_a_node_that_is_cut_off_does_nothing_and_the_new_owner_finishes(
    start, program, model, origin, monkeypatch
):
    monkeypatch.setattr(Acme, "lease", scaled(4))
    stale = "git commit -q --allow-empty -m Stale; touch pushes; git push -q origin HEAD"
    model.steps = [program.shell(f"{WAIT}; {stale}"), "of the old run"]
    async with start() as acme:
        await acme.node.send("dev", "fix it")
        await acme.waits()
        old, data = acme.node, acme.folder / "n1"
        with monkeypatch.context() as link:
            cut_off(old.broker, link)
            acme.go()
            await until(lambda: asyncio.sleep(0, any(data.glob("workspaces/*/*/*/pushes"))))
            model.steps = [program.shell(PUSH), COMMENTS, "done"]
            acme.node = acme._make_node("n2")
            await acme.node.start()
            assert (await acme.outcome("ack")).value("answer", str, "") == "done"
        try:
            await until(lambda: asyncio.sleep(0, not leftovers(data)))
            assert await acme.ends() == (["lost: its node n1 has left the fleet"], 1)
        finally:
            await old.stop()
    assert pushed(origin) == (["Mended"], 1) and len(model.requests) == 1 + 3
    assert acme.board == ["Fixed in 1.2"]


@pytest.mark.certifies(594)
@in_loop
async def test_a_run_finds_no_secret_no_other_files_and_no_other_listener(
    start, program, model, workspace, origin, tmp_path, monkeypatch
):
    (home := tmp_path / "home").mkdir()
    monkeypatch.setenv("HOME", str(home))
    (other := tmp_path / "n1/programs/qa").mkdir(parents=True)
    for folder in (home, other):
        (folder / "private").write_text("text of a private file")
    with Vendor().serving() as allowed:
        ports = [server.url.rpartition(":")[2] for server in (allowed, model)]
        script = [
            "(env; cat /proc/*/environ; grep -rah . ~/.c*/*.* ~/.gemini/*.*) | tr -d '\\0'",
            f"cat {home}/private {other}/private {tmp_path}/n1/runs/dev/start.json",
            *(f"(echo > /dev/tcp/127.0.0.1/{port}) && echo reached $((1+1))" for port in ports),
            *(f"no_proxy= NO_PROXY= git ls-remote http://127.0.0.1:{port}/x" for port in ports),
        ]
        (tmp_path / "look.sh").write_text("\n".join(["exec > seen 2>&1", *script]))
        person(origin, "cp ../look.sh .; git add .; git commit -qm Look; git push -q")
        model.steps = [program.shell("bash look.sh"), "done"]
        listed = workspace | {"network": [f"127.0.0.1:{ports[0]}"]}
        async with start(workspace=listed) as acme:
            await acme.node.send("dev", "look around")
            await acme.outcome("ack")
            refused = await acme.recorded("sandbox_access_refused")
    (seen,) = (one.read_text(errors="replace") for one in tmp_path.glob("n1/*/*/*/*/seen"))
    assert "CREWLET_SEAT=dev" in seen and seen.count("No such file") >= 3
    for hidden in (
        ENV["DEV_KEY"],
        ENV["BOARD_TOKEN"],
        TOKEN,
        BASIC[6:],
        "of a private",
    ):
        assert hidden not in seen
    assert seen.count("reached 2") == 1  # only the listed port
    assert f"/dev/tcp/127.0.0.1/{ports[1]}: Connection refused" in seen
    assert allowed.connections
    assert f"127.0.0.1:{ports[1]}" in [one.value("target", str, "") for one in refused]


def stand_in(folder: Path) -> Path:
    """Copy the stand-in to where a sandbox shows it."""
    file, python = folder / "agent", os.path.realpath(sys.executable)
    file.write_text(f"#!{python} -IS\n{(TESTS / 'programs/agent.py').read_text()}")
    file.chmod(0o755)
    return file
