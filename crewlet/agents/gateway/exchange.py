"""One HTTP/1.1 request and its answer. Both bodies are streamed."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Iterable
from http import HTTPStatus
from typing import Final

import h11

CHUNK_BYTES: Final = 256 * 1024

type Headers = Iterable[tuple[bytes, bytes]]


class Refusal(Exception):
    """Ends a request with this status and text."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class Client:
    """One client's connection to the gateway. Methods raise OSError and h11.ProtocolError."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, keep_alive: bool = True
    ) -> None:
        self.keep_alive = keep_alive
        self.reader = reader
        self.writer = writer
        self.http = h11.Connection(h11.SERVER)

    async def exchanges(self) -> AsyncIterator[Exchange]:
        """Yield each request. The connection ends if the caller does not answer it completely."""
        while isinstance(request := await self.receive(), h11.Request):
            exchange = Exchange(self, request)
            yield exchange
            if self.http.our_state is not h11.DONE:
                return
            await exchange.skip_body()
            if self.http.their_state is not h11.DONE:
                return
            self.http.start_next_cycle()

    async def receive(self) -> object:
        while (event := self.http.next_event()) is h11.NEED_DATA:
            self.http.receive_data(await self.reader.read(CHUNK_BYTES))
        return event

    async def send(self, event: h11.Event) -> None:
        if self.writer.is_closing():
            raise ConnectionResetError
        self.writer.write(self.http.send(event) or b"")
        await self.writer.drain()


class Exchange:
    """One request and its answer.

    `path` is still percent-encoded. The gateway removes its route's prefix from it.
    """

    def __init__(self, client: Client, request: h11.Request) -> None:
        self.client = client
        self.method = request.method.decode()
        self.target = request.target.decode("latin-1")
        self.path, _, self.query = self.target.partition("?")
        self.headers: list[tuple[bytes, bytes]] = list(request.headers)

    @property
    def is_answered(self) -> bool:
        return self.client.http.our_state is not h11.SEND_RESPONSE

    def header(self, name: bytes) -> str:
        return ", ".join(value.decode("latin-1") for key, value in self.headers if key == name)

    async def body(self) -> AsyncIterator[bytes]:
        """Yield what has not been read yet."""
        client = self.client
        if client.http.they_are_waiting_for_100_continue:
            await client.send(h11.InformationalResponse(status_code=100, headers=[]))
        while client.http.their_state is h11.SEND_BODY:
            if isinstance(event := await client.receive(), h11.Data):
                yield bytes(event.data)

    async def whole_body(self, max_bytes: int) -> bytes:
        found = bytearray()
        async for chunk in self.body():
            found += chunk
            if len(found) > max_bytes:
                raise Refusal(413, f"the request is longer than {max_bytes} bytes")
        return bytes(found)

    async def skip_body(self) -> None:
        async for _ in self.body():
            pass

    async def answer(
        self, status: int, body: bytes, kind: bytes = b"text/plain", more: Headers = ()
    ) -> None:
        """Send a whole answer, of the content type `kind`.

        The request is read to its end first. Most clients would miss an answer that comes earlier.
        """
        await self.skip_body()
        length = (b"content-length", b"%d" % len(body))
        await self.begin(status, [(b"content-type", kind), length, *more])
        if self.method != "HEAD":
            await self.client.send(h11.Data(body))
        await self.client.send(h11.EndOfMessage())

    async def stream(self, status: int, headers: Headers, body: AsyncIterable[bytes]) -> None:
        await self.begin(status, headers)
        async for chunk in body:
            await self.client.send(h11.Data(chunk))
        await self.client.send(h11.EndOfMessage())

    async def begin(self, status: int, headers: Headers = ()) -> None:
        reason = next((known.phrase for known in HTTPStatus if known == status), "")
        if not self.client.keep_alive and self.method != "CONNECT":
            headers = [*headers, (b"connection", b"close")]
        await self.client.send(
            h11.Response(status_code=status, headers=list(headers), reason=reason)
        )
