"""Serves the rows of a verb as server-sent events."""

from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Final

import msgspec
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from actors.admin import Refused
from crewlet.common.redaction import redacted
from crewlet.common.task_status import Piece
from crewlet.framework.operation import Rows
from crewlet.web.api.redact import without_secrets
from crewlet.web.api.refusals import failure_of
from crewlet.web.api.sockets import until

MEDIA_TYPE: Final = "text/event-stream"

_HEADERS: Final = [
    (b"content-type", f"{MEDIA_TYPE}; charset=utf-8".encode()),
    (b"x-accel-buffering", b"no"),  # else nginx collects the events
]


class EventStream(Response):
    """A response that sends rows until they end, the client leaves, or `access_ends` returns.

    An error before the first row is answered like that of any request.
    """

    def __init__(self, rows: Rows, access_ends: Callable[[], Awaitable[object]]) -> None:
        super().__init__()
        self._rows = rows
        self._access_ends = access_ends

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_rest() -> None:
            async for row in self._rows:
                await send({"type": "http.response.body", "body": _event(row), "more_body": True})

        async def client_leaves() -> None:
            while (await receive())["type"] != "http.disconnect":
                pass

        async with aclosing(self._rows):
            first = await self._first_row()
            await send({"type": "http.response.start", "status": 200, "headers": _HEADERS})
            await send({"type": "http.response.body", "body": _event(first), "more_body": True})
            if scope["method"] != "HEAD":
                with suppress(Refused):  # the client connects again, and is told then
                    await until(send_rest(), client_leaves(), self._access_ends())
        await send({"type": "http.response.body"})

    async def _first_row(self) -> object:
        try:
            return await anext(self._rows, None)
        except Exception as error:
            failure = failure_of(error)
            raise Refused(failure.code, redacted(failure.message), failure.exit) from None


def _event(row: object) -> bytes:
    """Encode a row as an event. None becomes an empty comment, which keeps the connection alive."""
    if row is None:
        return b":\n\n"
    data = msgspec.json.encode(row)
    if isinstance(row, Piece) and row.kind != "end":  # the draft is masked already
        return b"id: %s\nevent: %s\ndata: %s\n\n" % (row.cursor.encode(), row.kind.encode(), data)
    name = b"end" if isinstance(row, Piece) else b"progress"
    return b"event: %s\ndata: %s\n\n" % (name, without_secrets(data))
