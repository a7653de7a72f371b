"""`Client` and `AsyncClient`, on the socket and over HTTP."""

import asyncio
from pathlib import Path

from support import compare
from support_agents import address, run, seen
from support_merges import Model, finish, node, work

from crewlet import AsyncClient, Client
from crewlet.errors import NodeRefused


def call(client, id):
    sent = client.send("dev", "Hello", id=id)
    assert (sent.id, sent.repeated) == (id, False)
    assert client.request("dev", "Hello", id=id, timeout_s=60) == "Finished."
    try:
        client.send("nobody", "Hello")
    except NodeRefused:
        return sent
    raise AssertionError("a task for an unknown seat was accepted")


async def repeat(client, first):
    asked = len(Model.requests)
    sent = await client.send("dev", "Hello", id=first.id)
    assert (sent.event_id, sent.repeated) == (first.event_id, True)
    assert await client.request("dev", "Hello", id=first.id, timeout_s=60) == "Finished."
    assert len(Model.requests) == asked


with node():
    work()
    for key in ("ENG-1", "ENG-2"):
        run("work show", key)
    for command in ("todo", "report"):
        run(command)
    finish()
    url, token = f"http://{address()}", Path("token").read_text()
    asyncio.run(repeat(AsyncClient(".crewlet"), call(Client(".crewlet"), "a")))
    asyncio.run(repeat(AsyncClient(url, token=token), call(Client(url, token=token), "b")))
compare("clients", seen)
