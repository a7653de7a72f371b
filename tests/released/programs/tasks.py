"""A host reads, cancels, delays and expires its tasks."""

import asyncio
import json
import subprocess
import sys

from crewlet import AsyncClient, Client, Node
from crewlet.company import parse_company
from crewlet.errors import TaskFailed

COMPANY = parse_company("{name: Acme, roles: [{name: Dev}]}")
DAY = 86_400
begun = []


async def work(turn):
    begun.extend(turn.task_ids)
    if turn.text == "wait":
        turn.progress("half done")
        await turn.stopping()
        turn.checkpoint()
    return turn.events[0].task_id.upper()


async def until(host, id, field, value):
    async with asyncio.timeout(30):
        while getattr(await host.status("dev", id), field) != value:
            await asyncio.sleep(0.05)


async def control(host, name):
    running, stale, later, soon = (f"{name} #{n}" for n in range(4))
    assert (await host.status("dev", running)).state == "unknown"
    caller = asyncio.create_task(host.request("dev", "wait", id=running))
    await until(host, running, "progress", "half done")
    await host.send("dev", "x", id=stale, expires_s=0.1)
    await until(host, stale, "reason", "expired before it began")
    await host.cancel("dev", running)
    (error,) = await asyncio.gather(caller, return_exceptions=True)
    assert isinstance(error, TaskFailed) and error.outcome == "stopped", error
    assert error.reason.startswith("cancelled")

    await host.send("dev", "Remind me", id=later, delay_s=DAY, outsider=True)
    (row,) = await host.delayed("dev")
    status = await host.status("dev", later)
    assert (row.id, row.text, row.due_at) == (later, "Remind me", status.due_at)
    assert (await host.cancel("dev", later)).state == "failed"
    assert await host.delayed() == []

    assert await host.request("dev", "x", id=soon, delay_s=0.2, expires_s=DAY) == soon.upper()
    status = await host.cancel("dev", soon)
    assert (status.state, status.answer) == ("done", soon.upper()) and status.note
    assert begun[-2:] == [running, soon], begun


def crewlet(*words):
    command = [sys.executable, "-m", "crewlet", *words, "--data", "data", "-o", "jsonl"]
    return [json.loads(line) for line in subprocess.check_output(command).splitlines()]


def use_commands():
    crewlet("send", "dev", "x", "--id", "typed", "--delay", "1h", "--expires", "1h")
    assert [row["id"] for row in crewlet("task", "ls")] == ["typed"]
    assert crewlet("task", "show", "dev", "typed")[0]["state"] == "delayed"
    assert crewlet("task", "cancel", "dev", "typed")[0]["outcome"] == "stopped"
    assert Client("data").status("dev", "typed").state == "failed"


async def main():
    async with Node(COMPANY, turn=work, data="data", web=False) as node:
        await control(node, "node")
        await control(AsyncClient("data"), "client")
        await asyncio.to_thread(use_commands)


asyncio.run(main())
