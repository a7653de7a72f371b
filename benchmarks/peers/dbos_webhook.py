"""DBOS on PostgreSQL behind a signed webhook, on uvicorn with uvloop and httptools.

Run as a script, it is the server. It answers a webhook when the workflow has ended.
"""

import asyncio
import hashlib
import hmac
import itertools
import json
import secrets
import socket
import sys
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import uvicorn
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from benchmarks.hooks import PATH, Connection, Webhooks
from benchmarks.load import Call
from benchmarks.peers.servers import HOST
from crewlet.node.process.event_loop import new_event_loop


@asynccontextmanager
async def on_postgres(folder: Path, text: str) -> AsyncIterator[Call]:
    """The calls post the webhooks that crewlet gets, each on a keep-alive connection."""
    secret, numbers, idle = secrets.token_hex(16), itertools.count(), list[Connection]()
    command = (sys.executable, "-m", __name__, str(folder))
    child = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
    assert child.stdin is not None and child.stdout is not None
    child.stdin.write(f"{secret}\n".encode())
    webhooks, url = Webhooks(secret, seats=1), (await child.stdout.readline()).decode().strip()
    if not url:
        raise RuntimeError(f"the webhook server ended with exit code {await child.wait()}")

    async def call() -> None:
        if idle:
            connection = idle.pop()
        else:
            connection = Connection(url)
            await connection.connect()
        await connection.post(webhooks.request(next(numbers)))
        idle.append(connection)

    try:
        yield call
    finally:
        for connection in idle:
            connection.close()
        child.stdin.close()
        await child.wait()


async def _serve(folder: Path, secret: bytes) -> None:
    from benchmarks.peers import dbos_app  # the callers' process does not need DBOS

    async def webhook(request: Request) -> JSONResponse:
        body = await request.body()
        signature = f"sha256={hmac.new(secret, body, hashlib.sha256).hexdigest()}"
        if not hmac.compare_digest(request.headers["x-hub-signature-256"], signature):
            return JSONResponse({"error": "unverified"}, 401)
        await dbos_app.work(json.loads(body)["issue"]["body"])
        return JSONResponse({"status": "accepted"}, 202)

    app = Starlette(routes=[Route(PATH, webhook, methods=["POST"])])
    server = uvicorn.Server(uvicorn.Config(app, log_level="error", timeout_keep_alive=600))
    with socket.create_server((HOST, 0)) as listener:
        async with dbos_app.on_postgres(folder, ""):
            serving = asyncio.create_task(server.serve([listener]))
            print(f"http://{HOST}:{listener.getsockname()[1]}", flush=True)
            await asyncio.to_thread(sys.stdin.read)
            server.should_exit = True
            await serving


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(_serve(Path(sys.argv[1]), sys.stdin.readline().strip().encode()))
