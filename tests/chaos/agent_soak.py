"""Runs agent turns on one node, and fails unless the node's memory levels off.

    python -m tests.chaos.agent_soak --turns 30000

Four seats with a budget get signed GitHub webhooks, nine of ten on a new conversation. Each turn
writes to the tracker, every tenth also to an MCP server, and then answers. The model is a script.
The embedded broker does not sync, which changes nothing in the node and shortens the run.
"""

import argparse
import asyncio
import hmac
import json
import logging
import re
import statistics
import sys
import tempfile
import time
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path

import psutil
import structlog

from benchmarks.agent_servers import WRITE, open_servers
from crewlet import Node
from crewlet.broker.settings import StreamSettings
from crewlet.company import ApiSettings, NodeSettings, parse_company
from crewlet.events import types
from tests.end_to_end.harness import comment

MIB = 2**20
SEATS = 4
AT_ONCE = 16
SECRET = "soak-secret"
SAMPLES = 120

LEVEL_MIB = 0.3
"""The most that the node may grow per 1,000 turns in the last third."""

LEAST_TURNS = 30_000
"""A shorter run does not fill the node's caches, so it reports its slope without judging it."""

TEXT = "The export stops after a while and leaves half a file behind. " * 6


def company(model_url, tools_url):
    price = {"input": 1, "output": 1}
    model = {"openai": "scripted", "base_url": model_url, "context_tokens": 200_000, "price": price}
    roles = [{"name": f"s{n}", "contact": {"github_login": f"octo-s{n}"}} for n in range(SEATS)]
    document = {
        "name": "Soak",
        "project": "ENG",
        "budget": {"month": "100000 USD"},
        "integrations": {"github": {"secret": "${SOAK_SECRET}"}},
        "models": {"main": model},
        "tools": {"board": {"url": tools_url, "write": [WRITE]}},
        "handler": {"agent": {"models": ["main"]}},
        "notification_coalesce_max_batch": 1,
        "roles": [*roles, {"name": "Ada", "kind": "human", "contact": {"github_login": "visitor"}}],
    }
    return parse_company(json.dumps(document), env={"SOAK_SECRET": SECRET})


def answer_to(messages):
    """One round of writes, then a text. The turn's number is in the webhook's text."""
    if messages[-1]["role"] == "tool":
        return {"role": "assistant", "content": TEXT}
    number = int(re.findall(r"soak (\d+)", json.dumps(messages))[-1])
    item = {"title": f"Item {number}", "body": TEXT, "assignee": f"s{number % SEATS}"}
    calls = [("work_create", item)]
    if number % 10 == 0:
        calls.append((f"board__{WRITE}", {"text": f"Seen {number}"}))
    functions = [{"name": name, "arguments": json.dumps(given)} for name, given in calls]
    made = [
        {"id": f"call_{number}_{n}", "type": "function", "function": function}
        for n, function in enumerate(functions)
    ]
    return {"role": "assistant", "content": None, "tool_calls": made}


async def read_body(reader):
    head = await reader.readuntil(b"\r\n\r\n")
    length = re.search(rb"content-length: *(\d+)", head.lower())
    return head, await reader.readexactly(int(length[1]) if length else 0)


async def serve_model(reader, writer):
    with suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
        while True:
            message = answer_to(json.loads((await read_body(reader))[1])["messages"])
            reason = "tool_calls" if "tool_calls" in message else "stop"
            choice = {"index": 0, "message": message, "finish_reason": reason}
            usage = {"prompt_tokens": 5000, "completion_tokens": 100}
            body = json.dumps({"model": "scripted", "choices": [choice], "usage": usage}).encode()
            head = (
                b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
            )
            writer.write(head % len(body) + body)
    writer.close()


def webhook(number):
    issue = number - 4 if number % 10 == 9 else number
    body = json.dumps(comment(issue + 1, f"@octo-s{number % SEATS} soak {number} {TEXT}")).encode()
    signature = hmac.new(SECRET.encode(), body, "sha256").hexdigest()
    head = (
        "POST /webhooks/github HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
        f"X-GitHub-Event: issue_comment\r\nX-GitHub-Delivery: soak-{number}\r\n"
        f"X-Hub-Signature-256: sha256={signature}\r\nContent-Length: {len(body)}\r\n\r\n"
    )
    return head.encode() + body


async def deliver(port, request):
    """Repeat as a vendor does: a node that is short of CPU may close the connection or refuse."""
    head = b""
    for _ in range(20):
        with suppress(ConnectionError, asyncio.IncompleteReadError):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with closing(writer):
                writer.write(request)
                head, _ = await read_body(reader)
            if head.startswith(b"HTTP/1.1 202"):
                return
        await asyncio.sleep(1)
    raise RuntimeError(f"the webhook was not accepted: {head}")


class Soak:
    def __init__(self, node, turns):
        self.node, self.turns = node, turns
        self.counts, self.samples = Counter(), []
        self.room = asyncio.Semaphore(AT_ONCE)
        self.began = time.monotonic()

    def on_event(self, topic, event):
        if event.type == types.AGENT_PHASE_COMPLETED:
            calls = event.value("tool_calls", list, [])
            self.counts["failed"] += sum(bool(call.get("failed")) for call in calls)
        elif event.type == types.AGENT_TURN_COMPLETED and topic.startswith("crewlet.events."):
            self.counts["failed" if event.value("failed", bool, False) else "turns"] += 1
            self.room.release()
            if self.counts["turns"] % max(1, self.turns // SAMPLES) == 0:
                self.sample()

    def sample(self):
        own, server = psutil.Process(), psutil.Process(self.node.broker.server_pid)
        self.samples.append((self.counts["turns"], own.memory_info().rss / MIB))
        row = {
            **self.counts,
            "s": round(time.monotonic() - self.began),
            "node_mib": round(self.samples[-1][1], 1),
            "node_blocks": sys.getallocatedblocks(),
            "node_cpu_s": round(time.process_time()),
            "server_mib": round(server.memory_info().rss / MIB, 1),
            "server_cpu_s": round(sum(server.cpu_times()[:2])),
            "descriptors": own.num_fds(),
        }
        print(json.dumps(row), flush=True)

    async def send(self, deadline):
        """Return the number of webhooks, once each has had its turn."""
        port, sent = int(self.node.parts.webhook_port.url.rpartition(":")[2]), 0
        while sent < self.turns and time.monotonic() < deadline:
            await asyncio.wait_for(self.room.acquire(), 300)
            await deliver(port, webhook(sent))
            sent += 1
        for _ in range(AT_ONCE):
            await asyncio.wait_for(self.room.acquire(), 300)
        return sent


def slope_of(samples):
    """MiB per 1,000 turns over the last third of the samples."""
    turns, sizes = zip(*samples[-max(2, len(samples) // 3) :], strict=True)
    return 1000 * statistics.linear_regression(turns, sizes).slope


def disk_of(folder, turns):
    """Bytes a turn, by stream and by folder of the node."""
    parts = [*folder.glob("stream/jetstream/*/streams/*"), folder / "record", folder / "state"]
    sizes = {one.name: sum(file.stat().st_size for file in one.rglob("*")) for one in parts}
    return {name: size // turns for name, size in sizes.items() if size > 50 * turns}


async def soak(turns, minutes, folder):
    model = await asyncio.start_server(serve_model, "127.0.0.1", 0)
    async with model, open_servers() as urls:
        url = f"http://127.0.0.1:{model.sockets[0].getsockname()[1]}/v1"
        settings = NodeSettings(api=ApiSettings(port=0), stream=StreamSettings(sync="interval"))
        async with Node(company(url, urls.tools), settings=settings, data=folder) as node:
            run = Soak(node, turns)
            node.queue.add_listener(run.on_event)
            run.sample()
            sent = await run.send(time.monotonic() + 60 * minutes)
            if run.samples[-1][0] != sent:
                run.sample()
    slope = slope_of(run.samples)
    level = slope <= LEVEL_MIB if sent >= LEAST_TURNS else None
    result = {"sent": sent, **run.counts, "mib_per_1000_turns": round(slope, 2), "level": level}
    print(json.dumps(result | {"disk_bytes_a_turn": disk_of(folder, sent)}))
    return run.counts["turns"] == sent == turns and not run.counts["failed"] and level is not False


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--turns", type=int, default=LEAST_TURNS)
    parser.add_argument("--minutes", type=float, default=600, help="stop and fail after this long")
    arguments = parser.parse_args()
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    with tempfile.TemporaryDirectory() as folder:
        return 0 if asyncio.run(soak(arguments.turns, arguments.minutes, Path(folder))) else 1


if __name__ == "__main__":
    sys.exit(main())
