"""Twelve items on one agent with `max_concurrent: 5`, and a chat meanwhile, on a real node."""

import asyncio
import json
import math
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks.report import Report

ITEMS: Final = 12
PLACES: Final = 5
QUESTION: Final = "How is it going?"


class _Model(ThreadingHTTPServer):
    """Answers each request after `request_s`. `asked_at` is when the chat's request came."""

    request_s = 2.0
    asked_at = 0.0


class _Request(BaseHTTPRequestHandler):
    server: _Model

    def do_POST(self) -> None:
        if QUESTION.encode() in self.rfile.read(int(self.headers["Content-Length"])):
            self.server.asked_at = time.perf_counter()
        time.sleep(self.server.request_s)
        choice = {"message": {"role": "assistant", "content": "Done."}, "finish_reason": "stop"}
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n")
        self.wfile.write(json.dumps({"choices": [choice]}).encode())


async def _measure(report: Report, model: _Model, folder: Path) -> None:
    from crewlet import Node
    from crewlet.company import parse_company
    from crewlet.features.work.tracker import arguments, operations
    from crewlet.framework.domains.parts import LogAccess
    from crewlet.storage.statelog.envelope import OPERATOR, Author

    url = f"http://127.0.0.1:{model.server_port}/v1"
    dev = {"name": "Dev", "max_concurrent": PLACES, "handler": {"agent": {"models": ["m"]}}}
    models = {"m": {"openai": "m", "base_url": url, "context_tokens": 100_000}}
    company = {"name": "A", "project": "ENG", "models": models, "roles": [dev]}
    answers: asyncio.Queue[str] = asyncio.Queue()
    node = Node(parse_company(json.dumps(company)), data=folder, web=False)
    node.on_answer(lambda seat, answer: answers.put_nowait(answer))
    async with node, asyncio.timeout(120):
        by = Author(name="ada", role=OPERATOR)
        access = LogAccess(service=node.state_logs, company=node.company, by=by)
        await operations.create(access, arguments.Create(title="Warm up", assignee="dev"))
        await answers.get()
        began = time.perf_counter()
        for number in range(ITEMS):
            await operations.create(access, arguments.Create(title=f"{number}", assignee="dev"))
        await asyncio.sleep(model.request_s / 2)
        sent_at = time.perf_counter()
        await node.send("dev", QUESTION, conversation="status")
        for _ in range(ITEMS + 1):
            await answers.get()
        took_s = time.perf_counter() - began
    ideal_s = math.ceil(ITEMS / (PLACES - 1)) * model.request_s  # one place is kept for chat
    report.add("ideal", f"{ITEMS} items", "s", ideal_s)
    report.add("crewlet", f"{ITEMS} items", "s", took_s, took_s / ideal_s)
    report.add("crewlet", "from a chat to its request", "ms", (model.asked_at - sent_at) * 1000)


def run(*, quick: bool) -> Report:
    report = Report("busy_seat")
    with _Model(("127.0.0.1", 0), _Request) as model, TemporaryDirectory() as folder:
        model.request_s = 0.2 if quick else 2.0
        threading.Thread(target=model.serve_forever).start()
        try:
            asyncio.run(_measure(report, model, Path(folder)))
        finally:
            model.shutdown()
    return report
