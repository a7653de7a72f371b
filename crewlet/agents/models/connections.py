"""The HTTP connections of one model: CA bundle, proxy, keep-alive and a limit on size."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

import httpx2

from crewlet.agents.models.reply import Failed, ModelError
from crewlet.agents.waking_pool import WakingPool
from crewlet.common import network

CONNECT_TIMEOUT_S: Final = 20.0
"""The time limit for connecting. It is separate from the long time that a model may think."""

KEEP_ALIVE_S: Final = 240.0
"""An idle connection is not used after this time. Some gateways forget one after 350 s."""

MAX_STREAM_BYTES: Final = 64 * 1024 * 1024
"""The longest response. A streamed token takes up to 400 bytes, so 128,000 tokens fit."""


class Connections(httpx2.AsyncBaseTransport):
    """A pool that opens at its first request, also after `aclose`. A test may pass `transport`."""

    def __init__(self, transport: httpx2.AsyncBaseTransport | None = None) -> None:
        self._given = transport
        self._pools: dict[asyncio.AbstractEventLoop, httpx2.AsyncBaseTransport] = {}

    def client(self, headers: dict[str, str] | None = None) -> httpx2.AsyncClient:
        """Return a client of this pool. It follows no redirect, which would leak the key."""
        return httpx2.AsyncClient(
            headers={"Accept-Encoding": "identity", **(headers or {})},
            timeout=httpx2.Timeout(None, connect=CONNECT_TIMEOUT_S),
            transport=self,
            follow_redirects=False,
            trust_env=False,
        )

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        """Raises Failed if the environment names an unusable CA bundle or proxy."""
        # Replace the timeouts that a vendor's SDK has set. The caller limits the wait for data.
        request.extensions["timeout"] = httpx2.Timeout(None, connect=CONNECT_TIMEOUT_S).as_dict()
        response = await (self._given or self._pool(str(request.url))).handle_async_request(request)
        assert isinstance(response.stream, httpx2.AsyncByteStream)
        response.stream = _LimitedStream(response.stream)
        return response

    async def aclose(self) -> None:
        if (pool := self._pools.pop(asyncio.get_running_loop(), None)) is not None:
            await pool.aclose()

    def _pool(self, url: str) -> httpx2.AsyncBaseTransport:
        """Return the pool of the running event loop.

        A connection belongs to one loop, and a handler's thread may run a loop of its own.
        """
        loop = asyncio.get_running_loop()
        if loop not in self._pools:
            self._pools = {one: pool for one, pool in self._pools.items() if not one.is_closed()}
            self._pools[loop] = _new_pool(url)
        return self._pools[loop]


class _LimitedStream(httpx2.AsyncByteStream):
    def __init__(self, stream: httpx2.AsyncByteStream) -> None:
        self._stream = stream

    async def __aiter__(self) -> AsyncIterator[bytes]:
        bytes_left = MAX_STREAM_BYTES
        async for chunk in self._stream:
            if (bytes_left := bytes_left - len(chunk)) < 0:
                raise Failed(too_large(MAX_STREAM_BYTES))
            yield chunk

    async def aclose(self) -> None:
        await self._stream.aclose()


def too_large(limit: int) -> ModelError:
    return ModelError("rejected", f"the endpoint's answer is longer than {limit} bytes")


def _new_pool(url: str) -> httpx2.AsyncBaseTransport:
    limits = httpx2.Limits(max_keepalive_connections=20, keepalive_expiry=KEEP_ALIVE_S)
    try:
        pool: httpx2.AsyncBaseTransport = network.route(url).transport(limits=limits)
    except network.NetworkSetupError as wrong:
        raise Failed(ModelError("setup", str(wrong), wrong.fix)) from None
    return WakingPool(pool)
