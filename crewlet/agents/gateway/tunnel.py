"""The HTTP proxy through which a sandbox reaches the network, and only the listed hosts.

It serves `CONNECT` and plain HTTP requests. If the node's environment names a proxy too ("the
node's own proxy"), the connection goes on through that one.
"""

import asyncio
import os
import socket
from base64 import b64encode
from contextlib import suppress
from typing import Final
from urllib.parse import unquote, urlsplit

import h11

from actors.tasks import cancel_and_wait
from crewlet.agents.gateway.exchange import CHUNK_BYTES, Exchange, Refusal
from crewlet.agents.gateway.mirror import relay
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.workspaces.sandbox.mirrors import Address, Mirror, UserMirrors
from crewlet.common import network
from crewlet.company.hosts import Hosts, is_host, is_loopback, split_port

CONNECT_S: Final = 20.0
_PER_ADDRESS_TIMEOUT_S: Final = 5.0
"""After this time the host's next address is tried."""

_HEADERS_NOT_FORWARDED: Final = (
    b"host",
    b"connection",
    b"proxy-connection",
    b"proxy-authorization",
)

type _Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Tunnels:
    """The proxy's route. It checks the host and its addresses, connects, and copies the bytes."""

    def __init__(self, hosts: Hosts, refusals: Refusals) -> None:
        self._hosts = hosts
        self.refusals = refusals
        self._mirrors: dict[Address, list[Mirror]] = {}
        for one in UserMirrors().mirrors if hosts.has_mirrors else ():
            self._mirrors.setdefault(one.address, []).append(one)

    async def __call__(self, exchange: Exchange) -> None:
        """Serve one request of the sandbox: open a tunnel for `CONNECT`, or forward plain HTTP.

        Raises Refusal unless the host is listed, or is one of the user's allowed package mirrors.
        """
        is_tunnel = exchange.method == "CONNECT"
        authority, _, path = exchange.target.removeprefix("http://").partition("/")
        try:
            host, port = split_port(authority)
        except ValueError:
            host = ""
            port = 0
        # A `CONNECT` must name no URL, and any other request must name one.
        if not is_host(host) or is_tunnel == exchange.target.startswith("http://"):
            raise Refusal(400, "a proxy request names `host:port`, or a URL with http://")
        port = port or (443 if is_tunnel else 80)
        mirrors = self._mirrors.get((host, port), [])
        if any(one.is_relayed for one in mirrors):
            await relay(exchange, mirrors)
            return
        if not mirrors and not self._hosts.lists(host, port):
            raise Refusal(403, self.refusals.host(host, port))
        try:
            async with asyncio.timeout(CONNECT_S):
                (reader, writer), proxy_login = await self._connect(host, port, is_tunnel=is_tunnel)
        except (OSError, ValueError, EOFError, asyncio.LimitOverrunError) as error:
            raise Refusal(502, f"cannot reach {host}: {str(error) or 'no answer'}") from None
        try:
            if is_tunnel:
                await exchange.skip_body()
                await exchange.begin(200)
            else:
                target = f"/{path}" if proxy_login is None else exchange.target
                writer.write(_head(exchange, target, authority, proxy_login or b""))
            # A plain request is sent alone. The node's own proxy would accept further requests on
            # this connection for any host, unchecked.
            await _copy_both_ways(exchange, reader, writer, is_tunnel=is_tunnel)
        finally:
            writer.transport.abort()

    async def _connect(
        self, host: str, port: int, *, is_tunnel: bool
    ) -> tuple[_Streams, bytes | None]:
        """Connect to the host, directly or through the node's own proxy.

        Returns the streams, and None for a direct connection. Through a proxy, the second value is
        the header line with its login, which may be empty. Raises Refusal for a forbidden address.
        """
        authority = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        url = f"{'https' if is_tunnel else 'http'}://{authority}"
        # A proxy would connect to its own loopback.
        proxy = None if is_loopback(host) else network.proxy_for(url, os.environ)
        try:
            addresses = await _resolve(host, port)
        except socket.gaierror:
            if proxy is None:
                raise
            addresses = []  # behind a proxy, often only the proxy can resolve names
        is_mirror = (host, port) in self._mirrors
        admitted = [one for one in addresses if is_mirror or self._hosts.admits(one, port)]
        # A direct connection needs one admitted address. A proxy may choose any, so all must be.
        if admitted != addresses and (proxy is not None or not admitted):
            address = next(one for one in addresses if one not in admitted)
            raise Refusal(403, self.refusals.address(host, address, port))
        if proxy is not None:
            return await _by_proxy(proxy[1], authority if is_tunnel else "")
        for address in admitted[:-1]:
            with suppress(OSError):
                return await asyncio.wait_for(_open(address, port), _PER_ADDRESS_TIMEOUT_S), None
        return await _open(admitted[-1], port), None


async def _resolve(host: str, port: int) -> list[str]:
    found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(one[4][0]) for one in found))


async def _open(host: str, port: int, *, tls: bool = False) -> _Streams:
    context = network.tls_context() if tls else None
    return await asyncio.open_connection(host, port, limit=CHUNK_BYTES, ssl=context)


async def _by_proxy(url: str, tunnel_to: str) -> tuple[_Streams, bytes]:
    """Connect to the node's own proxy. Return the streams and the header line with its login.

    Unless `tunnel_to` is empty, a `CONNECT` to that address is made first.
    """
    parts = urlsplit(url)
    login = b""
    if parts.scheme not in ("http", "https"):
        raise ValueError("the node's proxy is not an HTTP proxy")
    if parts.username:
        pair = unquote(f"{parts.username}:{parts.password or ''}").encode()
        login = b"Proxy-Authorization: Basic " + b64encode(pair) + b"\r\n"
    tls = parts.scheme == "https"
    reader, writer = await _open(parts.hostname or "", parts.port or (443 if tls else 80), tls=tls)
    try:
        if to := tunnel_to.encode():
            writer.write(b"CONNECT %b HTTP/1.1\r\nHost: %b\r\n%b\r\n" % (to, to, login))
            if (status := (await reader.readuntil(b"\r\n\r\n"))[9:12]) != b"200":
                raise ValueError(f"the node's proxy answers {status.decode('latin-1')}")
    except BaseException:
        writer.transport.abort()
        raise
    return (reader, writer), login


def _head(exchange: Exchange, target: str, authority: str, more: bytes) -> bytes:
    """Build the head of a forwarded plain request. `more` has further header lines."""
    chunked = exchange.header(b"transfer-encoding")
    dropped = (*_HEADERS_NOT_FORWARDED, b"expect", *([b"content-length"] if chunked else []))
    first = f"{exchange.method} {target} HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n"
    lines = (b"%b: %b\r\n" % one for one in exchange.headers if one[0] not in dropped)
    return first.encode("latin-1") + b"".join(lines) + more + b"\r\n"


async def _copy_both_ways(
    exchange: Exchange,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    *,
    is_tunnel: bool,
) -> None:
    """Copy both ways until the host has closed.

    A tunnel passes on all that the client sends, and a plain request only its own body.
    """
    client = exchange.client

    async def send() -> None:
        with suppress(OSError, RuntimeError, h11.ProtocolError):
            if is_tunnel:
                writer.write(client.http.trailing_data[0])
                await _copy(client.reader, writer)
                if writer.can_write_eof():
                    writer.write_eof()
                return
            await _send_body(exchange, writer)
            # Close the host's connection when the client hangs up or sends anything more.
            await client.reader.read(1)
        writer.transport.abort()

    sending = asyncio.create_task(send())
    try:
        await _copy(reader, client.writer)
    finally:
        await cancel_and_wait(sending)


async def _send_body(exchange: Exchange, writer: asyncio.StreamWriter) -> None:
    chunked = exchange.header(b"transfer-encoding")
    async for chunk in exchange.body():
        writer.write(b"%x\r\n%b\r\n" % (len(chunk), chunk) if chunked else chunk)
        await writer.drain()
    if chunked:
        writer.write(b"0\r\n\r\n")


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while (data := await reader.read(CHUNK_BYTES)) and not writer.is_closing():
        writer.write(data)
        await writer.drain()
