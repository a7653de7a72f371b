"""Sends a file, within a limit on the bytes that wait for slow clients."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from pathlib import PurePosixPath
from typing import Final
from urllib.parse import quote

from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from actors.admin import Refused
from crewlet.features.artifacts.files import contents, questions
from crewlet.features.artifacts.files.arguments import OfFile
from crewlet.features.artifacts.files.names import MIB
from crewlet.framework.domains.parts import LogAccess

MAX_WAITING_BYTES: Final = 256 * MIB
STALLED_S: Final = 60.0

type Present = Callable[[str, bytes], Awaitable[Response]]
"""Makes the response from a file's path and bytes."""


class Sender:
    def __init__(self) -> None:
        self._waiting = 0

    def file(self, access: LogAccess, asked: OfFile, present: Present) -> ASGIApp:
        """Return an ASGI application that sends the file, or refuses if too much is in memory."""

        async def respond(scope: Scope, receive: Receive, send: Send) -> None:
            found = (await access.read(questions.LOCATE, asked)).value
            if self._waiting + found.content.size > MAX_WAITING_BYTES:
                raise Refused("too_many", "this node is sending too many large files; try again")
            self._waiting += found.content.size
            try:
                data = await contents.read(access, found.path, found.content)
                await _send(await present(found.path, data), send)
            finally:
                self._waiting -= found.content.size

        return respond


async def _send(response: Response, send: Send) -> None:
    """Send the body in pieces of 1 MiB, and give up if the client takes none for STALLED_S."""
    start = {"status": response.status_code, "headers": response.raw_headers}
    await send({"type": "http.response.start", **start})
    body = response.body
    for at in range(0, len(body) or 1, MIB):
        piece = {"body": body[at : at + MIB], "more_body": at + MIB < len(body)}
        async with asyncio.timeout(STALLED_S):
            await send({"type": "http.response.body", **piece})


def as_attachment(path: str) -> Mapping[str, str]:
    name = quote(PurePosixPath(path).name, safe="")
    return {"content-disposition": f"attachment; filename*=UTF-8''{name}"}
