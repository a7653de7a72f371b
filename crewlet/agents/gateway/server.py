"""The gateway's HTTP server: the only way out of one turn's sandbox.

It serves routes that add the node's secrets, and a proxy. A node that has lost the turn's seat
forwards nothing.
"""

import asyncio
import hmac
import secrets
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import h11
import structlog

from actors import syscalls
from actors.syscalls import short_address
from actors.tasks import Tasks
from crewlet.agents.gateway.exchange import CHUNK_BYTES, Client, Exchange, Refusal
from crewlet.agents.gateway.ports import gateway_listener
from crewlet.common.redaction import redacted

SOCKET: Final = "gateway.sock"
MAX_CONNECTIONS: Final = 128

type Route = Callable[[Exchange], Awaitable[None]]

log = structlog.get_logger(__name__)


class Gateway:
    """Serves `routes` below `url`, and `proxy` on the Unix socket alone.

    A process that shares the node's network connects to `port`. A sandbox with a closed network has
    a relay inside, which listens on the same port number and forwards to the Unix socket. So one
    URL works for both. The secret part of that URL keeps other local processes out. The sandbox of
    macOS has no network of its own, so there the port serves the proxy too.

    `fence` is called before each request, and raises Refusal if the turn may no longer act.
    """

    def __init__(
        self, folder: Path, fence: Callable[[], Awaitable[None]], port: int = 0, secret: str = ""
    ) -> None:
        self.folder = folder
        self.port = port
        self.routes: dict[str, Route] = {}
        self.proxy: Route | None = None
        self.starts: dict[str, bytes] = {}
        """The variables for each container's program, under a secret name that its relay knows."""
        self.resources = AsyncExitStack()
        """Closed after the last request has ended."""
        self._fence = fence
        self._secret = secret or secrets.token_hex(16)
        self._connections = Tasks()
        self._listeners = ExitStack()
        self._under_way: set[asyncio.Future[None]] = set()
        self._is_open = True
        self._keep_alive = True

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}/{self._secret}"

    @asynccontextmanager
    async def listening(self, behind_runner: Path | None = None) -> AsyncIterator[None]:
        """Accept connections during the block.

        With `behind_runner`, an agent program's runner owns the gateway's socket and port, and
        passes connections on to this path. Keep-alive is then off. While no node listens, the
        runner can hold a new connection, but a request on an old one would be lost if this node
        stops just then.
        """
        self._keep_alive = behind_runner is None
        async with self.resources, AsyncExitStack() as outer:
            outer.push_async_callback(self._connections.stop)
            stack = outer.enter_context(self._listeners)
            listeners = [stack.enter_context(socket.socket(socket.AF_UNIX))]
            with short_address(str(behind_runner or self.folder / SOCKET)) as address:
                listeners[0].bind(address)
            if behind_runner is None:
                listeners.append(stack.enter_context(gateway_listener(MAX_CONNECTIONS)))
                self.port = listeners[1].getsockname()[1]
            loop = asyncio.get_running_loop()
            for listener in listeners:
                listener.listen(MAX_CONNECTIONS)
                listener.setblocking(False)
                loop.add_reader(listener, partial(self._accept, listener))
                stack.callback(loop.remove_reader, listener)
            yield

    async def finish(self, within_s: float) -> None:
        """Accept no further request, and wait for the running ones, except proxy requests."""
        self._is_open = False
        self._listeners.close()
        if self._under_way:
            await asyncio.wait(self._under_way, timeout=within_s)

    def _accept(self, listener: socket.socket) -> None:
        with suppress(OSError):
            connection, _ = listener.accept()
            if len(self._connections) >= MAX_CONNECTIONS:
                connection.close()
                return
            self._connections.start(self._serve(connection))

    async def _serve(self, connection: socket.socket) -> None:
        on_socket = connection.family == socket.AF_UNIX
        if not on_socket:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        reader, writer = await asyncio.open_connection(sock=connection, limit=CHUNK_BYTES)
        client = Client(reader, writer, keep_alive=self._keep_alive)
        try:
            async for exchange in client.exchanges():
                try:
                    await self._dispatch(exchange, on_socket=on_socket or syscalls.MACOS)
                except Refusal as refusal:
                    if not exchange.is_answered:
                        text = redacted(f"crewlet: {refusal}\n").encode(errors="replace")
                        await exchange.answer(refusal.status, text)
        except OSError, h11.ProtocolError:
            pass  # the client has gone, or does not speak HTTP
        except asyncio.CancelledError:
            writer.transport.abort()  # `close` would wait for a client that does not read
            raise
        except Exception:
            log.exception("gateway_request_failed")
        finally:
            writer.close()

    async def _dispatch(self, exchange: Exchange, *, on_socket: bool) -> None:
        if on_socket and exchange.method == "START":
            await self._start(exchange)
            return
        if exchange.target.startswith("/"):
            route = self._route(exchange)
        else:
            route = self.proxy if on_socket else None
        if route is None:
            raise Refusal(404, "the gateway has no such path")
        await self._fence()
        if not self._is_open:
            raise ConnectionResetError
        ended = asyncio.get_running_loop().create_future()
        if route is not self.proxy:  # a tunnel may stay open without traffic
            self._under_way.add(ended)
        try:
            await route(exchange)
        finally:
            self._under_way.discard(ended)
            ended.set_result(None)

    def _route(self, exchange: Exchange) -> Route | None:
        """Return the route for `/SECRET/NAME/...` or None, and cut that prefix from the path."""
        secret, _, rest = exchange.path[1:].partition("/")
        name = rest.partition("/")[0]
        exchange.path = rest[len(name) :]
        has_secret = hmac.compare_digest(secret.encode(), self._secret.encode())
        return self.routes.get(name) if has_secret else None

    async def _start(self, exchange: Exchange) -> None:
        """Send a container's relay its variables, and keep the connection open.

        The relay ends its container when that connection closes.
        """
        if (start := self.starts.pop(exchange.target, None)) is not None:
            exchange.client.writer.write(start + b"\n")
            await exchange.client.reader.read(1)


@asynccontextmanager
async def open_gateway(fence: Callable[[], Awaitable[None]]) -> AsyncIterator[Gateway]:
    """Serve a new gateway during the block. Raises OSError.

    `fence` raises Refusal unless the turn may still act.
    """
    with TemporaryDirectory(prefix="crewlet-gateway-", ignore_cleanup_errors=True) as folder:
        gateway = Gateway(Path(folder), fence)
        async with gateway.listening():
            yield gateway
