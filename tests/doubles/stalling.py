"""A strict double on a real socket that takes a minute for some answers, and sees a hang-up."""

import asyncio
import time
from contextlib import asynccontextmanager, suppress

import httpx2

from tests.doubles.vendor import Vendor

MINUTE_S = 60.0


class Stalling(Vendor):
    """Holds back each answer for which `stalls(asked)` is true, until `go` or for a minute.

    Of a stream it first sends `events` events. `stalled` counts these requests, and `closed_at`
    has the time at which a client closed the connection of one. `padding` follows each body."""

    def __init__(self, *script, stalls, events=0, padding=b"", **options):
        super().__init__(*script, **options)
        self.stalls = stalls
        self.events = events
        self.padding = padding
        self.stalled = 0
        self.closed_at = []
        self.go = asyncio.Event()

    @asynccontextmanager
    async def listening(self):
        server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            yield self
        finally:
            self.go.set()
            server.close()

    async def _serve(self, reader, writer):
        with suppress(ConnectionError, asyncio.IncompleteReadError):
            await self._answer(await self._request(reader), reader, writer)
        writer.close()

    async def _request(self, reader):
        first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
        method, path, _ = first.split()
        headers = httpx2.Headers([tuple(line.split(": ", 1)) for line in lines])
        content = await reader.readexactly(int(headers.get("content-length", 0)))
        return httpx2.Request(method, self.url + path, headers=headers, content=content)

    async def _answer(self, request, reader, writer):
        before = len(self.seen)
        response = self.respond(request)
        body = response.read()
        kind = response.headers["content-type"]
        head = (
            f"HTTP/1.1 {response.status_code} OK\r\ncontent-type: {kind}\r\n"
            f"content-length: {len(body + self.padding)}\r\nconnection: close\r\n\r\n"
        ).encode()
        early = b""
        if len(self.seen) > before and self.stalls(self.seen[-1]):
            if "stream" in kind:
                events = body.removesuffix(b"\n\n").split(b"\n\n")
                early = head + b"".join(one + b"\n\n" for one in events[: self.events])
            writer.write(early)
            await writer.drain()
            if await self._is_closed_meanwhile(reader):
                return
        writer.write((head + body + self.padding)[len(early) :])
        await writer.drain()

    async def _is_closed_meanwhile(self, reader):
        self.stalled += 1
        closed = asyncio.ensure_future(reader.read())
        go = asyncio.ensure_future(self.go.wait())
        done, left = await asyncio.wait(
            (closed, go), timeout=MINUTE_S, return_when="FIRST_COMPLETED"
        )
        for wait in left:
            wait.cancel()
        if closed in done:
            closed.exception()  # a reset is a close too
            self.closed_at.append(time.monotonic())
        return closed in done
