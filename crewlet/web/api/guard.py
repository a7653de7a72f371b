"""What every request passes: the Host and Origin checks, the login, limits and response headers."""

import asyncio
import hashlib
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import msgspec
from starlette.requests import ClientDisconnect, HTTPConnection, Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from starlette.websockets import WebSocket

from actors.admin import Refused
from crewlet.errors import StoreUnavailable
from crewlet.web.api.authenticator import Authenticator
from crewlet.web.api.bindings import Bindings
from crewlet.web.api.origins import Origins
from crewlet.web.api.proxy import TrustedProxy
from crewlet.web.api.rate import PER_SECOND
from crewlet.web.api.refusals import failure_of, status_of, unauthorized
from crewlet.web.api.tokens import Grant
from crewlet.web.responses import json_response

BODY_BYTES: Final = 64 * 1024
BODY_S: Final = 10.0
PERSON_CHECK_S: Final = 2.0
"""How often an open stream checks that its person still has access."""

_HEADERS: Final = {
    b"content-security-policy": b"default-src 'self'; img-src 'self' data:; object-src 'none'; "
    b"base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    b"x-content-type-options": b"nosniff",
    b"x-frame-options": b"DENY",
    b"referrer-policy": b"same-origin",
    b"cross-origin-opener-policy": b"same-origin",
    b"cross-origin-resource-policy": b"same-origin",
    b"cache-control": b"no-store",
}
_HEADERS_BY_STATUS: Final = {
    401: {"www-authenticate": "Bearer"},
    429: {"retry-after": "1"},
    503: {"retry-after": "2"},
}


def error_response(error: Exception) -> Response:
    failure = failure_of(error)
    status = status_of(failure)
    details = failure.details or {}
    headers = _HEADERS_BY_STATUS.get(status)
    if "retry" in details:  # the table of a state log's refusals decides
        headers = {"retry-after": str(details["retry_after_s"])} if details["retry"] else None
    body = {"error": failure.code, "message": failure.message, **details}
    return json_response(status, body, headers)


def guarded(app: ASGIApp, origins: Origins, framed: Callable[[], str] = str) -> ASGIApp:
    """Check Host and Origin, answer errors as JSON, and add the headers to every response.

    `framed` returns the other origins that a page may show in frames."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        started = False

        async def with_headers(message: Message) -> None:
            nonlocal started
            started = True
            if message["type"].endswith("http.response.start"):
                headers = _HEADERS | dict(message["headers"])
                # A 304 has no type, and its policy replaces that of the cached page.
                if headers.get(b"content-type", b"text/html").startswith(b"text/html") and framed():
                    headers[b"content-security-policy"] += f"; frame-src {framed()}".encode()
                message["headers"] = list(headers.items())
            await send(message)

        try:
            _check_sender(HTTPConnection(scope), origins)
            await app(scope, receive, with_headers)
        except Exception as error:
            response = error_response(error)
            if started:
                return
            if scope["type"] == "websocket":
                await WebSocket(scope, receive, with_headers).send_denial_response(response)
            else:
                await response(scope, receive, with_headers)

    return serve


def _check_sender(connection: HTTPConnection, origins: Origins) -> None:
    host = connection.headers.get("host", "")
    origin = connection.headers.get("origin")
    own_address = (connection.scope.get("server") or ("",))[0]
    fix = "if that is the dashboard's address, set it as `dashboard.url` in the node file"
    # Another site can point its own name at 127.0.0.1, and its page then has the same origin as
    # this listener. Only the Host header shows that.
    if not origins.allows_host(host, own_address):
        raise Refused("bad_host", f"this node does not serve the host {host[:100]!r}; {fix}")
    if origin is not None and not origins.allows_origin(origin, host):
        raise Refused("bad_origin", f"requests from {origin[:100]!r} are refused; {fix}")


class Login:
    """Finds a request's grant: by its bearer token, a trusted proxy's headers or its cookie.

    A grant says who the caller is and what they may do. Each one that is returned has the role and
    the seat that its holder has at that moment.
    """

    def __init__(
        self,
        authenticator: Authenticator,
        company: str,
        bindings: Bindings | None = None,
        *,
        proxy: TrustedProxy | None = None,
        sign_in: str = "",
    ) -> None:
        self.sign_in = sign_in
        """The address at which a browser can sign in, if there is one."""
        self._proxy = proxy
        self.authenticator = authenticator
        self.bindings = bindings
        # Cookies ignore ports, so two companies on one machine need different names.
        self.cookie = f"crewlet_{hashlib.sha256(company.encode()).hexdigest()[:8]}"

    async def grant_of(self, connection: HTTPConnection) -> Grant:
        """Return the request's grant. Raises Refused if it has none, or is over its rate limit."""
        scheme, _, token = connection.headers.get("authorization", "").partition(" ")
        if scheme.lower() == "bearer" and token.strip().startswith("crewlet_"):
            grant = await self.authenticator.check(token.strip(), "token")
        elif self._proxy is not None and self._proxy.speaks_in(connection):
            grant = await self._proxy.grant_of(connection)
        else:  # any other header may be a proxy's own login
            secret = connection.cookies.get(self.cookie, "")
            is_read = connection.scope.get("method") in ("GET", "HEAD")
            # A browser adds the cookie by itself, so only the Origin shows which page asks.
            if secret and not is_read and "origin" not in connection.headers:
                raise Refused("bad_origin", "with a session cookie this request needs an Origin")
            grant = await self.authenticator.check(secret, "session")
        if grant is None:
            raise unauthorized()
        self.count(grant)
        return await self.current(grant)

    async def current(self, grant: Grant, *, fresh: bool = False) -> Grant:
        """Return the grant with its holder's present role and seat.

        Raises Refused with `unauthorized` if the grant has ended, and with another code if this
        node cannot tell.
        """
        found: Grant | None = self.authenticator.stored(grant)
        if found is not None and self.bindings is not None:
            found = await self.bindings.resolve(found, fresh=fresh)
        # Checked last, because a revocation may have arrived during the wait above.
        if found is None or not self.authenticator.valid(grant):
            raise unauthorized()
        return found

    async def confirmed(self, grant: Grant) -> Grant:
        """Like `current`, but without relying on a copy that may lag. Use it before a change."""
        if not await self.authenticator.confirmed(grant):
            raise unauthorized()
        return await self.current(grant, fresh=True)

    async def ended(self, grant: Grant) -> bool:
        """Wait until the grant has ended (True), or this node can no longer tell (False)."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(PERSON_CHECK_S):
                    await self.authenticator.ended(grant)
            try:
                await self.current(grant)
            except (Refused, StoreUnavailable) as error:
                return failure_of(error).code == "unauthorized"

    def count(self, grant: Grant) -> None:
        """Count one request of the grant. Raises Refused if that exceeds its rate limit."""
        if not self.authenticator.within_rate(grant):
            why = f"{grant.name} has sent more than {PER_SECOND} requests a second; try again"
            raise Refused("too_many", why)


async def json_body(request: Request, limit: int = BODY_BYTES) -> Any:
    """Read and decode a JSON body of at most `limit` bytes. Raises Refused.

    The content type must be JSON, because a form on another site cannot send that type.
    """
    kind = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if kind != "application/json":
        raise Refused("not_json", "send the body with `Content-Type: application/json`")
    body = bytearray()
    try:
        async with asyncio.timeout(BODY_S):
            async for chunk in request.stream():
                body += chunk
                # Counted as it arrives, because a chunked body states no length.
                if len(body) > limit:
                    raise Refused("too_large", f"a body has at most {limit} bytes")
    except TimeoutError, ClientDisconnect:
        raise Refused("timeout", f"the body did not arrive within {BODY_S:.0f} s") from None
    try:
        return msgspec.json.decode(body)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise Refused("bad_args", f"the body is not valid JSON: {error}", exit=2) from None
