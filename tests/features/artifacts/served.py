"""Nodes with artifacts on one in-memory broker, in virtual time."""

import json

import httpx2

from crewlet.features.artifacts.files.hosting import Hosting
from tests.storage.statelog.served import USING

COMPANY = f"{USING}artifacts: true\n"
FILES = "http://files.test"


async def start(fleet, id="n1", company=COMPANY, **more):
    """`node.files` is a client of the second port, without a login."""
    node = await fleet.start(id, company, **more)
    hosting = node.node.parts.features.get(Hosting)
    hosting.files_url, hosting.dashboard_url = FILES, "http://dashboard.test"
    transport = httpx2.ASGITransport(node.node.api.artifacts.listener)
    node.files = httpx2.AsyncClient(transport=transport, base_url=FILES)
    return node


async def publish(node, files, **more):
    given = [{"path": path, "text": text} for path, text in files.items()]
    return await node.http.post("/artifacts", json={"files": given, **more})


def error(answer):
    return answer.status_code, answer.json().get("error")


async def as_seat(node, handle, tool, **arguments):
    """A reading tool's reply."""
    row = await node.one("tools.call", handle=handle, tool=tool, arguments=arguments)
    return json.loads(row["text"])
