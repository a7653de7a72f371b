"""Admits WebSockets to the live stream, and closes each when its login ends."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

from starlette.types import Message, Receive, Scope, Send
from starlette.websockets import WebSocket, WebSocketDisconnect

from actors.admin import Refused
from crewlet.web.api.guard import Login
from crewlet.web.api.redact import without_secrets
from crewlet.web.api.verb_runner import VerbRunner

type Query = Callable[[str, Any], Awaitable[bytes]]
"""Answers a question by its verb and arguments with the JSON of REST, or raises Refused."""

type Stream = Callable[[WebSocket, Query], Awaitable[None]]

MAX_SOCKETS: Final = 100
CLOSE_S: Final = 1.0
NORMAL: Final = 1000
POLICY_VIOLATION: Final = 1008
TRY_AGAIN_LATER: Final = 1013

_ANSWER: Final = '{"type":"answer",'
"""The start of a query's answer. The runner has masked its secrets, so it is sent as it is."""


class Sockets:
    """The ASGI application of `/ws/stream`."""

    def __init__(self, login: Login, runner: VerbRunner, stream: Stream) -> None:
        self._login = login
        self._runner = runner
        self._stream = stream
        self._open = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_redacted(message: Message) -> None:
            if (text := message.get("text")) and not text.startswith(_ANSWER):
                message = {**message, "text": without_secrets(text.encode()).decode()}
            await send(message)

        socket = WebSocket(scope, receive, send_redacted)
        grant = await self._login.grant_of(socket)
        if self._open >= MAX_SOCKETS:
            why = f"this node has {MAX_SOCKETS} open streams; close a tab or use another node"
            raise Refused("too_many", why)

        async def query(verb: str, args: Any) -> bytes:
            self._login.count(grant)
            return await self._runner.query(await self._login.current(grant), verb, args)

        code = NORMAL
        reason = ""

        async def wait_for_login_end() -> None:
            nonlocal code, reason
            # False means that this node can no longer check the login, so the client may retry.
            ended = await self._login.ended(grant)
            code, reason = (POLICY_VIOLATION, "unauthorized") if ended else (TRY_AGAIN_LATER, "")

        self._open += 1
        try:
            await socket.accept()
            await until(self._stream(socket, query), wait_for_login_end())
        finally:
            self._open -= 1
        with suppress(RuntimeError, OSError, WebSocketDisconnect):  # closed already, or stalled
            async with asyncio.timeout(CLOSE_S):
                await socket.close(code, reason)


async def until(*waits: Awaitable[object]) -> None:
    """Wait for the first of them to finish, and cancel the others."""
    tasks = [asyncio.ensure_future(wait) for wait in waits]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    with suppress(WebSocketDisconnect):
        for task in done:
            task.result()
