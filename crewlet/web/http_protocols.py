"""HTTP/1.1 with a timeout for request heads and a connection limit, on uvicorn's two parsers."""

import asyncio
import http
import re
import sys
from contextlib import suppress
from typing import Any, Final

import h11
import msgspec
from uvicorn.config import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.server import ServerState

HEAD_BYTES: Final = 64 * 1024
"""Maximum size of a request head."""

_LENGTH: Final = re.compile(rb"\ncontent-length: ?(\d{1,12})\r")


class _Limits(asyncio.Protocol):
    """Adds two limits to one of uvicorn's HTTP protocols.

    A connection is closed if a request's head is incomplete `head_s` seconds after its first byte,
    or after connecting. Connections above `most` get a 503.
    """

    transport: asyncio.Transport
    loop: asyncio.AbstractEventLoop
    connections: set[Any]
    cycle: Any

    def __init__(self, config: Config, state: ServerState, *, head_s: float, most: int) -> None:
        super().__init__(config, state, {})  # type: ignore[call-arg]
        self._head_s = head_s
        self._most = most
        self._head_timer: asyncio.TimerHandle | None = None
        self._upgraded = False

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        if len(self.connections) > self._most:
            transport.write(_raw_response(503, "busy", "too many connections"))
            transport.close()
            return
        self._start_head_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_head_timer()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if self._between_requests():
            self._start_head_timer()
        else:
            self._stop_head_timer()

    def _hand_over(self) -> None:
        """Stop the head timer for good, because another protocol takes the connection."""
        self._upgraded = True
        self._stop_head_timer()

    def _end_request(self) -> None:
        """Wake the body's reader: no more data will come."""
        if not self._between_requests():
            self.cycle.disconnected = True
            self.cycle.message_event.set()

    def _between_requests(self) -> bool:
        return self.cycle is None or self.cycle.response_complete

    def _start_head_timer(self) -> None:
        if self._head_timer is None and not self._upgraded and not self.transport.is_closing():
            self._head_timer = self.loop.call_later(self._head_s, self._on_head_timeout)

    def _stop_head_timer(self) -> None:
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None

    def _on_head_timeout(self) -> None:
        self._head_timer = None
        if self._between_requests():
            self.transport.abort()


class BoundedProtocol(_Limits, H11Protocol):
    """HTTP with the h11 parser, which is strict and can hand over to a WebSocket."""

    def handle_websocket_upgrade(self, event: h11.Request) -> None:
        self._hand_over()
        super().handle_websocket_upgrade(event)

    def shutdown(self) -> None:
        with suppress(h11.LocalProtocolError):
            super().shutdown()

    def send_400_response(self, msg: str) -> None:
        """Answer a protocol error. uvicorn calls this while handling h11's error, which has the
        exact status."""
        error = sys.exc_info()[1]
        status = error.error_status_hint if isinstance(error, h11.RemoteProtocolError) else 400
        self._end_request()
        if self.conn.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            self.transport.write(_raw_response(status, "bad_request", msg))
        self.transport.close()


class FastProtocol(_Limits, HttpToolsProtocol):
    """HTTP with the faster httptools parser, but only for plain POSTs, such as webhooks.

    At any other request, the connection passes to a `BoundedProtocol` for good. httptools has no
    limit for a head, and it drops the body of a request that offers an upgrade, as Java's client
    does.
    """

    _body_left = 0
    """How many bytes of the current request have yet to arrive."""
    _waiting = b""
    """Bytes of the next request, kept until the current response is complete."""

    def data_received(self, data: bytes | memoryview) -> None:
        data = bytes(data)
        if not self._body_left:
            size = _size_of_plain_post(data) if self._between_requests() else 0
            if len(data) > size:
                self._pass_on(data)
                return
            self._body_left = size
        data, further = data[: self._body_left], data[self._body_left :]
        self._body_left -= len(data)
        super().data_received(data)
        if further:
            self._pass_on(further)

    def on_headers_complete(self) -> None:
        super().on_headers_complete()
        self.cycle.transport = _JoinedWrites(self.transport)

    def on_response_complete(self) -> None:
        super().on_response_complete()
        if waiting := self._waiting:
            self._waiting = b""
            self._pass_on(waiting)

    def send_400_response(self, msg: str) -> None:
        self._end_request()
        self.transport.write(_raw_response(400, "bad_request", msg))
        self.transport.close()

    def _pass_on(self, data: bytes) -> None:
        """Hand the connection, with the unparsed `data`, to a `BoundedProtocol`."""
        if self.transport.is_closing():
            return
        if not self._between_requests():  # a pipelined request waits for this one's response
            self._waiting += data
            self.flow.pause_reading()
            return
        self._hand_over()
        self._unset_keepalive_if_required()
        self.connections.discard(self)
        strict = BoundedProtocol(
            self.config, self.server_state, head_s=self._head_s, most=sys.maxsize
        )
        self.transport.set_protocol(strict)
        strict.connection_made(self.transport)
        strict.data_received(data)


class _JoinedWrites:
    """Wraps the transport of one response, to send a 202's head and body in a single write."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._head = b""
        self.close = transport.close
        self.is_closing = transport.is_closing

    def write(self, data: bytes) -> None:
        if not self._head and data.startswith(b"HTTP/1.1 202"):
            self._head = data
        else:
            self._transport.write(self._head + data)
            self._head = b""


def _size_of_plain_post(data: bytes) -> int:
    """The bytes of the request that `data` begins with. 0 unless it is a POST whose head is
    complete and states one length, and no transfer encoding or upgrade."""
    end = data.find(b"\r\n\r\n", 0, HEAD_BYTES)
    if end < 0 or not data.startswith(b"POST /"):
        return 0
    head = data[: end + 2].lower()
    lengths = _LENGTH.findall(head)
    if len(lengths) != 1 or b"\ntransfer-encoding" in head or b"\nupgrade" in head:
        return 0
    return end + 4 + int(lengths[0])


def _raw_response(status: int, code: str, message: str) -> bytes:
    """Encode an error response for a connection that has no valid request."""
    body: bytes = msgspec.json.encode({"error": code, "message": message})
    fields: dict[str, Any] = {
        "content-type": "application/json",
        "content-length": len(body),
        "connection": "close",
    }
    head = f"HTTP/1.1 {status} {http.HTTPStatus(status).phrase}\r\n"
    head += "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    return head.encode() + b"\r\n" + body
