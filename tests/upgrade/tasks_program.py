"""`tasks_program.py STEP` runs on a release and on today's code, and prints JSON."""

import asyncio
import json
import os
import sys

from actors.admin import AdminClient
from crewlet import Node, logs
from crewlet.company import parse_company

try:
    from crewlet.turns.settling import reflect_outbox
except ImportError:  # up to release 0.10.0
    from crewlet.turns import reflect_outbox

DAY = 86_400
ENDING = ("done", "due", "in time", "cancelled while delayed", "cancelled while waiting", "expired")
begun = []


async def work(turn):
    begun.extend(turn.task_ids)
    return turn.task_ids[0].upper()


def new_node(**options):
    company = parse_company("{name: Acme, roles: [{name: dev}]}")
    return Node(company, turn=work, data="data", web=False, **options)


async def on_seat(verb):
    await asyncio.to_thread(lambda: list(AdminClient("data").call(verb, {"handle": "dev"})))


async def leave_tasks():
    async with new_node() as node:
        await node.request("dev", "x", id="done", delay_s=0.1, expires_s=DAY)
        await on_seat("seat.pause")
        await node.send("dev", "x", id="far", delay_s=DAY, expires_s=DAY)
        await node.send("dev", "x", id="in time", expires_s=DAY)
        for id, delay_s in (("cancelled while delayed", DAY), ("cancelled while waiting", 0)):
            await node.send("dev", "x", id=id, delay_s=delay_s)
            await node.cancel("dev", id)
        await node.drain()  # so that the next node's scheduler gets the last two timers
        await node.send("dev", "x", id="due", delay_s=0.5)
        await node.send("dev", "x", id="expired", expires_s=0.5)
        return str((await node.status("dev", "far")).due_at)


async def end_of(node, id):
    async with asyncio.timeout(120):
        while (status := await node.status("dev", id)).state not in ("done", "failed"):
            await asyncio.sleep(0.05)
    return status.answer or status.reason.partition(" by ")[0]


async def finish_tasks():
    async with new_node() as node:
        await end_of(node, "expired")  # the seat is paused, so only the timer can end it
        await on_seat("seat.resume")
        ends = {id: await end_of(node, id) for id in ENDING}
        delayed = {row.id: str(row.due_at) for row in await node.delayed()}
        await node.cancel("dev", "far")
        ends["far"] = await end_of(node, "far")
        await node.request("dev", "x", id="last")
        return {"ends": ends, "delayed": delayed, "begun": begun}


async def crash_before_reflection():
    def crash(*_):
        print(json.dumps(begun), flush=True)
        os._exit(0)

    reflect_outbox._publish = crash  # it follows the ledger's write
    async with new_node(reflect=lambda event: None) as node:
        await node.send("dev", "x", id="a")
        await asyncio.sleep(120)


async def await_reflection():
    events = asyncio.Queue()
    async with new_node(reflect=events.put):
        event = await asyncio.wait_for(events.get(), 120)
    return {"reflected": event.value("answer", str, ""), "begun": begun}


if __name__ == "__main__":
    logs.configure()
    print(json.dumps(asyncio.run(globals()[sys.argv[1]]())))
