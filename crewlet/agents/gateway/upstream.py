"""Sends a turn's requests on to the git host or the model's provider."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Final

import httpx2

from crewlet.agents.gateway.exchange import Exchange, Refusal
from crewlet.agents.waking_pool import WakingPool
from crewlet.common import network

CONNECT_S: Final = 20.0

_NOT_SENT: Final = (
    httpx2.ConnectError,
    httpx2.ConnectTimeout,
    httpx2.ProxyError,
    network.NetworkSetupError,
)
_OF_ONE_HOP: Final = frozenset(
    b"connection keep-alive transfer-encoding te trailer upgrade expect host".split()
)
_CREDENTIALS: Final = frozenset(
    b"authorization proxy-authorization cookie set-cookie x-api-key x-goog-api-key".split()
)


class Upstream:
    """The connections of one route. The turn's time limit bounds each request."""

    def __init__(self) -> None:
        self._pools: dict[str | None, WakingPool] = {}

    async def aclose(self) -> None:
        while self._pools:
            await self._pools.popitem()[1].aclose()

    @asynccontextmanager
    async def request(
        self,
        method: str,
        url: str,
        headers: Mapping[bytes, bytes],
        body: bytes | AsyncIterable[bytes] | None,
    ) -> AsyncIterator[httpx2.Response]:
        """Send a request and yield its response. Raises Refusal.

        It follows no redirect, which could take a secret elsewhere.
        """
        timeout = {"timeout": httpx2.Timeout(None, connect=CONNECT_S).as_dict()}
        try:
            request = httpx2.Request(method, url, headers=headers, content=body, extensions=timeout)
            response = await (await self._pool(url)).handle_async_request(request)
            try:
                yield response
            finally:
                await response.aclose()
        except _NOT_SENT as error:
            if network.setup_error(error):
                # Not 502, which a program would retry for minutes.
                raise NotSent(400, network.describe(error)) from None
            raise NotSent(502, f"connection failed: {str(error) or type(error).__name__}") from None
        except (httpx2.HTTPError, httpx2.InvalidURL) as error:
            raise Refusal(502, f"connection error: {str(error) or type(error).__name__}") from None

    async def _pool(self, url: str) -> WakingPool:
        route = await asyncio.to_thread(network.route, url)
        if route.proxy not in self._pools:
            self._pools[route.proxy] = WakingPool(route.transport())
        return self._pools[route.proxy]


class NotSent(Refusal):
    """The request has not left this node."""


def passed_on(headers: list[tuple[bytes, bytes]], *also_not: bytes) -> dict[bytes, bytes]:
    """Return the headers to forward: all but credentials, hop-by-hop ones and `also_not`."""
    dropped = _OF_ONE_HOP | _CREDENTIALS | set(also_not)
    return {name.lower(): value for name, value in headers if name.lower() not in dropped}


def body_of(exchange: Exchange) -> AsyncIterable[bytes] | None:
    has_body = exchange.header(b"content-length") or exchange.header(b"transfer-encoding")
    return exchange.body() if has_body else None
