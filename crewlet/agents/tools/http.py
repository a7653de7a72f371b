"""The transports to an MCP server at a URL.

They wrap those of the `mcp` package. They add the configured headers, limit the size of answers,
and turn HTTP errors into JSON-RPC errors whose text says what to do.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from typing import Any, Final

import httpx2
from mcp.client.sse import sse_client
from mcp.client.streamable_http import streamable_http_client
from mcp.shared.exceptions import ConnectionClosedError, MCPError

from crewlet.agents.models.errors import retry_after_s
from crewlet.agents.tools.limits import (
    ANSWER_LOST,
    MAX_MESSAGE_BYTES,
    NOT_ACCEPTED,
    TOO_LARGE,
    StartFailed,
)
from crewlet.agents.tools.listings import Listing
from crewlet.common import network
from crewlet.company.secret import Secret
from crewlet.company.sections.tools import ServerAddress
from crewlet.errors import SeatBlocked

CONNECT_TIMEOUT_S: Final = 10.0

_PROTOCOL_HEADERS: Final = ("accept", "accept-encoding", "content-type", "mcp-protocol-version")
"""If a request already has one of these, the company file's `headers` do not replace it."""


class HttpTransport:
    """Connects to one URL by streamable HTTP, or by the older SSE transport.

    `ended` is set only for SSE, when its stream closes. With streamable HTTP, only a failed request
    shows that the server is gone. `has_session` says whether the server keeps state for this
    connection.
    """

    def __init__(
        self,
        address: ServerAddress,
        listing: Listing,
        header_value: Callable[[Secret], Awaitable[str]],
        auth: httpx2.Auth | None,
        *,
        sse: bool,
    ) -> None:
        self.ended = asyncio.Event()
        self.has_session = sse
        self._address = address
        self._listing = listing
        self._header_value = header_value
        self._auth = auth
        self._sse = sse
        self._refuses_posts = False

    def failure(self, reason: str, error: BaseException) -> StartFailed:
        """Describe a failed start.

        A server that is busy, down or out of reach counts as an outage. A bad certificate does not.
        """
        if wrong := network.setup_error(error):
            return StartFailed(f"could not be reached: {wrong}", fix=wrong.fix)
        outage = isinstance(error, TimeoutError | ConnectionClosedError | httpx2.TransportError)
        facts = error.data if isinstance(error, MCPError) else None
        if isinstance(error, httpx2.HTTPStatusError):  # of the SSE transport
            answer = error.response.extensions.get("error", {})
            reason = answer.get("message", f"answered HTTP {error.response.status_code}")
            facts = answer.get("data")
        if facts == {"cause": "access"}:
            return StartFailed(reason, fix="correct the server's credentials in the company file")
        outage = outage or facts == {"cause": "outage"}
        return StartFailed(reason, outage=outage and "CERTIFICATE_VERIFY_FAILED" not in reason)

    def fallback(self, error: BaseException) -> str:
        """Return the protocol to try after the connection has failed, or ''."""
        return "sse" if self._refuses_posts and not self._sse else ""

    @asynccontextmanager
    async def open(self) -> AsyncIterator[tuple[Any, Any]]:
        """Yield the streams for `mcp.Client`."""
        await asyncio.to_thread(network.tls_context)
        client = httpx2.AsyncClient(
            transport=_Network(self),
            auth=self._auth,
            # The size of a compressed answer says nothing about its size when parsed.
            headers={"accept-encoding": "identity"},
            timeout=httpx2.Timeout(None, connect=CONNECT_TIMEOUT_S),
            trust_env=False,
        )
        url = self._address.url
        most = MAX_MESSAGE_BYTES
        async with AsyncExitStack() as stack:
            if self._sse:
                streams = sse_client(
                    url, httpx_client_factory=lambda *_, **__: client, max_sse_event_size=most
                )
            else:
                streams = streamable_http_client(
                    url,
                    http_client=await stack.enter_async_context(client),
                    max_sse_event_size=most,
                    keep_open_on_network_error=True,
                )
            yield await stack.enter_async_context(streams)

    async def before(self, request: httpx2.Request) -> httpx2.Response | None:
        """Add the configured headers. Returns an error response if the request must not be sent."""
        if wait_s := self._listing.wait_s():
            text = f"is busy and asked to wait; {math.ceil(wait_s)} s are left"
            return _error(429, NOT_ACCEPTED, text, "outage")
        try:
            for name, value in self._address.headers:
                if name not in _PROTOCOL_HEADERS or name not in request.headers:
                    request.headers[name] = await self._header_value(value)
        except SeatBlocked as error:
            return _error(
                424, NOT_ACCEPTED, f"was not called: {error}", "access" if error.fix else "outage"
            )
        return None

    async def after(self, request: httpx2.Request, response: httpx2.Response) -> httpx2.Response:
        """Replace an answer that is too large, or an HTTP error, by a JSON-RPC error."""
        status = response.status_code
        headers = response.headers
        self.has_session |= "mcp-session-id" in headers
        if request.method == "POST":
            self._refuses_posts = status in (400, 404, 405) and not self.has_session
        is_uncompressed = headers.get("content-encoding", "identity") == "identity"
        kind = headers.get("content-type", "").lower()
        if is_uncompressed and status < 400 and kind.startswith("text/event-stream"):
            if self._sse:
                response.stream = _WatchedBody(response.stream, self.ended)
            return response
        try:
            if status in (401, 403, 408, 429) or status >= 500:
                return self._refusal(status, headers)
            if not is_uncompressed:
                return _error(502, ANSWER_LOST, "sent a compressed answer, which was not asked for")
            body = bytearray()
            async for chunk in response.aiter_raw():
                body += chunk
                if len(body) > MAX_MESSAGE_BYTES:
                    return _error(502, ANSWER_LOST, TOO_LARGE)
            if status == 400 and "mcp-session-id" in request.headers and b"session" in body.lower():
                # The protocol asks for 404, but many servers answer 400 after a restart.
                return _error(404, NOT_ACCEPTED, "does not know the session")
            if status >= 400 and b'"jsonrpc"' not in body:
                return _error(status, NOT_ACCEPTED, f"answered HTTP {status}; check `url`")
            return httpx2.Response(status, headers=headers, content=bytes(body))
        finally:
            await response.aclose()

    def _refusal(self, status: int, headers: httpx2.Headers) -> httpx2.Response:
        """Return the error for a server that is busy or down, or that refuses the credentials."""
        text = f"answered HTTP {status}"
        if status not in (401, 403):
            if wait_s := retry_after_s(headers.get("retry-after", ""), datetime.now(UTC)):
                self._listing.back_off(wait_s)
            text += ": too many requests" if status == 429 else ""
            return _error(status, ANSWER_LOST if status >= 500 else NOT_ACCEPTED, text, "outage")
        challenge = headers.get("www-authenticate", "")
        if self._auth is not None:
            text += "; check the permissions of the account under `oauth`"
        elif "authorization" in dict(self._address.headers) or status == 403:
            text += "; check the token in `headers`" + (
                " and its permissions" if status == 403 else ""
            )
        elif "resource_metadata" in challenge:
            text += " and asks for OAuth; add `oauth: {grant: login}` and run `crewlet tools login`"
        else:
            text += "; check the token in `headers`, or add `oauth` if the server uses that"
        response = _error(status, NOT_ACCEPTED, text, "access")
        response.headers["www-authenticate"] = challenge  # the OAuth client reads it
        return response


def plain_client() -> httpx2.AsyncClient:
    """A client for the requests of OAuth, with the node's proxy and certificates."""
    return httpx2.AsyncClient(transport=_Network(None), timeout=30.0, trust_env=False)


class _Network(httpx2.AsyncBaseTransport):
    """Sends each request through the proxy for its URL, between `checks.before` and `after`."""

    def __init__(self, checks: HttpTransport | None) -> None:
        self._checks = checks
        self._routes: dict[str | None, httpx2.AsyncHTTPTransport] = {}

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        route = network.route(str(request.url))
        if route.proxy not in self._routes:
            self._routes[route.proxy] = route.transport()
        send = self._routes[route.proxy].handle_async_request
        if self._checks is None:
            return await send(request)
        refusal = await self._checks.before(request)
        return refusal or await self._checks.after(request, await send(request))

    async def aclose(self) -> None:
        for route in self._routes.values():
            await route.aclose()


class _WatchedBody(httpx2.AsyncByteStream):
    """The body of an answer. `ended` is set at its end."""

    def __init__(self, stream: Any, ended: asyncio.Event) -> None:
        self._stream = stream
        self._ended = ended

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            async for chunk in self._stream:
                yield chunk
        finally:
            self._ended.set()

    async def aclose(self) -> None:
        await self._stream.aclose()


def _error(status: int, code: int, message: str, cause: str = "") -> httpx2.Response:
    """Build a response with a JSON-RPC error. `failure` reads `cause`: `outage` or `access`."""
    error = {"code": code, "message": message, "data": {"cause": cause}}
    body = {"jsonrpc": "2.0", "id": None, "error": error}
    return httpx2.Response(status, json=body, extensions={"error": error})
