"""Relays a sandbox's requests to a package mirror, and adds the user's password to downloads.

The sandbox uses the mirror's own URL, with the gateway as its proxy. To add the password, the
gateway terminates the TLS connection itself.

Giving the sandbox a URL of the gateway would be simpler. But package managers would write that URL
into lock files, and a lock file that already names the mirror would get no password.
"""

import asyncio
import re
from collections.abc import Sequence
from contextlib import aclosing, closing
from typing import Final
from urllib.parse import unquote, urlsplit

from crewlet.agents.gateway.exchange import CHUNK_BYTES, Client, Exchange, Refusal
from crewlet.agents.gateway.upstream import Upstream, body_of, passed_on
from crewlet.agents.workspaces.sandbox.mirrors import Mirror
from crewlet.common.redaction import redacted

_NO_DOWNLOAD: Final = re.compile(r"(^|/)\.\.?(/|$)|[%;\\#]|//|^/-/|^/auth/[^-]")
"""Paths that get no password.

They could lead out of the mirror's path, as `..` does, or are where npm registries issue tokens.
"""


async def relay(exchange: Exchange, mirrors: Sequence[Mirror]) -> None:
    """Serve a proxy request for the one address that all `mirrors` have. Raises Refusal."""
    async with aclosing(Upstream()) as upstream:
        if exchange.method != "CONNECT":
            target = exchange.target.removeprefix("http://").partition("/")[2]
            await _forward(exchange, f"/{target}", mirrors, upstream)
            return
        client = await _tunnel(exchange, mirrors[0])
        with closing(client.writer):
            async for inner in client.exchanges():
                try:
                    await _forward(inner, f"/{inner.target.lstrip('/')}", mirrors, upstream)
                except Refusal as refusal:
                    if not inner.is_answered:
                        await inner.answer(refusal.status, redacted(str(refusal)).encode())


def login_for(method: str, target: str, mirrors: Sequence[Mirror]) -> str:
    """Return the mirror's login for a download below its path, and '' for any other request.

    Only downloads get it, because the same password can often also publish packages and open the
    rest of the server.
    """
    path = unquote(target.partition("?")[0])
    for mirror in sorted(mirrors, key=lambda one: -len(one.url)):
        # A Python index keeps its files beside `simple`.
        root = re.sub(r"(/\+?simple)?/*$", "", unquote(urlsplit(mirror.url).path))
        is_below = path.startswith(f"{root}/") and not _NO_DOWNLOAD.search(path[len(root) :])
        if mirror.login and is_below and method in ("GET", "HEAD"):
            return mirror.login.reveal()
    return ""


async def _forward(
    exchange: Exchange, target: str, mirrors: Sequence[Mirror], upstream: Upstream
) -> None:
    headers = passed_on(exchange.headers, b"proxy-connection", b"x-http-method-override")
    headers[b"host"] = urlsplit(mirrors[0].inner_url).netloc.encode()  # a mirror's links have it
    if login := exchange.header(b"authorization") or login_for(exchange.method, target, mirrors):
        headers[b"authorization"] = login.encode()
    site = urlsplit(mirrors[0].url)
    url = f"{site.scheme}://{site.netloc}{target}"
    async with upstream.request(exchange.method, url, headers, body_of(exchange)) as response:
        returned = passed_on(response.headers.raw).items()
        await exchange.stream(response.status_code, returned, response.aiter_raw())


async def _tunnel(exchange: Exchange, mirror: Mirror) -> Client:
    """Accept a `CONNECT`, and return the connection inside it."""
    from crewlet.agents.workspaces.sandbox.authority import (
        server_context,  # it imports cryptography
    )

    outer = exchange.client
    await exchange.skip_body()
    await exchange.begin(200)
    if not mirror.url.startswith("https:"):
        return Client(outer.reader, outer.writer)
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(CHUNK_BYTES)
    protocol = asyncio.StreamReaderProtocol(reader)
    context = server_context(mirror.address[0])
    transport = await loop.start_tls(outer.writer.transport, protocol, context, server_side=True)
    if transport is None:
        raise ConnectionResetError
    protocol.connection_made(transport)
    return Client(reader, asyncio.StreamWriter(transport, protocol, reader, loop))
