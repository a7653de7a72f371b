"""A model endpoint with scripted answers and faults, for chat completions and Responses.

Use `Models(...).transport` inside one process (also in virtual time), or `serving()` for a port.
Each request must first pass the rules of tests/doubles.
"""

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import httpx2
import uvicorn
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from tests.doubles import refusal_of

Json = dict[str, Any]
Answer = Callable[[Json], Response]


def raw(body: object, code: int = 200) -> Response:
    """Any JSON value as an answer."""
    return Response(json.dumps(body), code, media_type="application/json")


def completion(message: Json, finish_reason: str = "stop", **more: object) -> Response:
    body = {"id": "c-1", "object": "chat.completion", "choices": [
        {"index": 0, "message": {"role": "assistant", **message}, "finish_reason": finish_reason}
    ]}  # fmt: skip
    return raw(body | more)


def text(content: str) -> Response:
    return completion({"content": content})


def calls(*made: tuple[str, object]) -> Response:
    """An answer with tool calls. Arguments that are not text are encoded as JSON."""
    tool_calls = [
        {
            "id": f"call-{n}",
            "type": "function",
            "function": {
                "name": name,
                "arguments": given if isinstance(given, str) else json.dumps(given),
            },
        }
        for n, (name, given) in enumerate(made)
    ]
    return completion({"content": None, "tool_calls": tool_calls}, "tool_calls")


def status(code: int, message: str = "", **headers: str) -> Response:
    body = json.dumps({"error": {"message": message, "type": "t"}}) if message else ""
    return Response(body, code, {name.replace("_", "-"): value for name, value in headers.items()})


class Models:
    """Gives `answers` in order and repeats the last one.

    `seen` records the requests, `paths` their paths, `keys` their authorization headers.
    """

    def __init__(self, *answers: Response | Answer) -> None:
        self.answers = list(answers)
        self.seen: list[Json] = []
        self.keys: list[str] = []
        self.paths: list[str] = []
        self.models = Response('{"data": []}')
        self.hang = False
        self.url = ""

    async def chat(self, request: Request) -> Response:
        self.paths.append(request.url.path)
        self.keys.append(request.headers.get("authorization", ""))
        self.seen.append(json.loads(await request.body()))
        if refused := refusal_of(request.url.path, self.seen[-1]):
            return raw(refused.json(), refused.status_code)
        if self.hang:
            await asyncio.sleep(60)
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        return answer if isinstance(answer, Response) else answer(self.seen[-1])

    async def list(self, request: Request) -> Response:
        return self.models

    @property
    def app(self) -> Starlette:
        return Starlette(
            routes=[
                Route("/v1/chat/completions", self.chat, methods=["POST"]),
                Route("/v1/responses", self.chat, methods=["POST"]),
                Route("/v1/models", self.list),
            ]
        )

    @property
    def transport(self) -> httpx2.AsyncBaseTransport:
        """Answers without a socket, for any base URL that ends in `/v1`."""
        return httpx2.ASGITransport(self.app)

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[Models]:
        """Serve on a free port and set `url`."""
        server = uvicorn.Server(uvicorn.Config(self.app, lifespan="off", log_config=None))
        listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{listener.getsockname()[1]}/v1"
        served = asyncio.ensure_future(server.serve([listener]))
        try:
            yield self
        finally:
            server.force_exit = server.should_exit = True
            await served
            listener.close()


@asynccontextmanager
async def raw_server(data: bytes) -> AsyncIterator[str]:
    """Run a server that writes these bytes and closes each connection. Yield its base URL."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(data)
        await writer.drain()
        writer.transport.abort() if not data else writer.close()

    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    async with server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/v1"
