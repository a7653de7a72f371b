"""The CPU time of `crewlet todo` and `crewlet report` against a release, after 1 and 10 nights.

    python -m benchmarks.inbox CHECKOUT_OF_THE_RELEASE

Today's code plays the nights, each with its clock on another day. Then both versions serve a copy
of that data, and are asked in turns. "node" is the node and its broker; "command" adds the process
of the command. The tracker has the time of the broker, so `report` lists the items of all nights.
"""

import asyncio
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from re import findall
from typing import Final, NamedTuple

import psutil

from actors.admin import AdminClient
from actors.system import SystemClock
from crewlet import Node, logs, topics
from crewlet.agents.models.scripted import URL, ModelRequest, ScriptedModel, Step, standing_in
from crewlet.company import parse_company
from crewlet.testing.local_company import LocalCompany

ITEMS: Final = 30
FIRES: Final = 12
ROUNDS: Final = 6
CALLS: Final = 15


class EarlierClock(SystemClock):
    days = 0

    def now(self) -> datetime:
        return datetime.now(UTC) - timedelta(days=self.days)


def _model(request: ModelRequest) -> str | Step:
    """`ops` closes items, `dev` pushes work that passes or fails, and `cron` gives up."""
    if request.seat == "ops":
        key = findall(r"tracker:(ENG-\d+)", request.text)[0]
        steps = [Step("work_update", {"key": key, "state": "done"})]
    elif request.seat == "dev":
        name = findall(r"Add (\w+-\d+)", request.text)[0]
        steps = [Step("workspace_run", {"command": f"echo {name} > {name}.txt"})]
        steps += [Step("workspace_push", {"message": "Work"}), Step("workspace_finish")]
    else:
        steps = [Step("work_create", {"title": "Half", "state": "dropped"})]
        steps += [Step("work_get", {"key": "ENG-99999"})] * 9
    return steps[len(request.results)] if len(request.results) < len(steps) else "Done."


@asynccontextmanager
async def _running(data: Path, days_ago: int = 0) -> AsyncIterator[LocalCompany]:
    workspace = {"repo": str(data.with_name("app")), "check": "! grep bug *.txt", "merge": "auto"}
    company = {
        "name": "A",
        "project": "ENG",
        "models": {"m": {"openai": "m", "base_url": URL, "context_tokens": 200_000}},
        "handler": {"agent": {"models": ["m"]}},
        "roles": [
            {"name": "Ada", "kind": "human"},
            {"name": "Ops"},
            {"name": "Dev", "workspace": workspace},
            {"name": "Cron", "schedules": [{"name": "s", "cron": "0 0 29 2 *", "text": "Look."}]},
        ],
    }
    clock = EarlierClock()
    clock.days = days_ago
    with standing_in(model := ScriptedModel(_model)):
        stated = parse_company(json.dumps(company))
        async with Node(stated, folder=data.parent, data=data, clock=clock, web=False) as node:
            yield LocalCompany(node, model)


async def _night(data: Path, days_ago: int) -> None:
    async with _running(data, days_ago) as company:
        for assignee in ["ops"] * ITEMS + ["ada"]:
            item = {"title": "Work", "assignee": assignee}
            await company.ask("state.write", verb="work.new", args=item)
        for _ in range(FIRES):
            await company.ask("schedule.run", name="s", scope="cron")
        for name in ("good", "bug"):
            await company.node.request("dev", f"Add {name}-{days_ago}")
        inboxes = partial(company.node.broker.list, topics.INBOXES)
        while any(one.waiting + one.in_flight for one in await inboxes()):  # noqa: ASYNC110
            await asyncio.sleep(0.2)


async def _serve(data: Path) -> None:
    async with _running(data):
        await asyncio.sleep(3)  # the work of its start is not measured
        print(flush=True)
        await asyncio.to_thread(sys.stdin.read)


class Served(NamedTuple):
    code: Path
    data: Path
    process: psutil.Process

    def cpu_s(self) -> float:
        """Of the node, its broker, and the commands that have ended."""
        family = (self.process, *self.process.children())
        return float(sum(sum(one.cpu_times()[:2]) for one in family) + sum(os.times()[2:4]))


@contextmanager
def _served(code: Path, data: Path, name: str) -> Iterator[Served]:
    copy = shutil.copytree(data, data.with_name(name), symlinks=True)
    words = [sys.executable, "-P", __file__, "--serve", str(copy)]
    env = os.environ | {"PYTHONPATH": str(code)}
    with subprocess.Popen(words, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
        assert node.stdout is not None and node.stdout.readline(), "the node did not start"
        yield Served(code, copy, psutil.Process(node.pid))


def _ask(command: str, node: Served) -> None:
    list(AdminClient(node.data).call("report", {"history": command == "report"}))


def _run(command: str, node: Served) -> None:
    env = os.environ | {"CREWLET_DATA": str(node.data)}
    words = [sys.executable, "-m", "crewlet", command]
    subprocess.run(words, cwd=node.code, env=env, stdout=subprocess.DEVNULL, check=True)


def _compare(call: Callable[[Served], None], calls: int, old: Served, new: Served) -> str:
    used_ms = {old: 0.0, new: 0.0}
    for node in used_ms:
        call(node)
    for node in [old, new, new, old] * (ROUNDS // 2):
        began_s = node.cpu_s()
        for _ in range(calls):
            call(node)
        used_ms[node] += (node.cpu_s() - began_s) * 1000 / calls / ROUNDS
    return f"{used_ms[old]:7.1f} -> {used_ms[new]:7.1f} ms {used_ms[new] / used_ms[old] - 1:+5.0%}"


def _measure(folder: Path, release: Path, nights: int) -> None:
    git = ["git", "-C", str(folder / "app"), "-c", "user.name=Ada", "-c", "user.email=a@x.test"]
    (folder / "app").mkdir()
    for words in ("init -qb main", "commit -qm Start --allow-empty"):
        subprocess.run([*git, *words.split()], check=True)
    data = folder / "data"
    for days_ago in reversed(range(nights)):
        asyncio.run(_night(data, days_ago))
    today = Path(__file__).parents[1]
    with _served(release, data, "old") as old, _served(today, data, "new") as new:
        for node in (old, new):
            (report,) = AdminClient(node.data).call("report", {})
            rows = f"{len(report['needs_you'])} rows, {len(report['done'])} closed items"
            print(f"night {nights}, {node.data.name}: {rows}")
        for command in ("todo", "report"):
            print(f"  {command:7} node   ", _compare(partial(_ask, command), CALLS, old, new))
            print(f"  {command:7} command", _compare(partial(_run, command), 2, old, new))


if __name__ == "__main__":
    logs.configure()
    match sys.argv[1:]:
        case ["--serve", path]:
            asyncio.run(_serve(Path(path)))
        case [path]:
            for count in (1, 10):
                with tempfile.TemporaryDirectory(prefix="inbox-") as temporary:
                    _measure(Path(temporary), Path(path).resolve(), count)
        case _:
            sys.exit(__doc__)
