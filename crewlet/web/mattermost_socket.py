"""The Mattermost websocket client: connects as one account and publishes every post.

After a short disconnect, the client asks the server for the frames it missed, by sequence number.
If the server no longer has them, `MattermostFeed` fetches the posts by the API.
"""

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

import msgspec
import structlog
import websockets  # it loads each of its names on first use, which keeps a start fast

from actors.machines.retry_policy import Backoff
from crewlet.common import network
from crewlet.company import MattermostIntegration
from crewlet.company.secret import Secret
from crewlet.sources import fields
from crewlet.sources.body import loads
from crewlet.sources.mattermost.posts import POSTED, REACTED
from crewlet.web.mattermost_feed import LONGEST_WAIT_S, FeedStatus, MattermostFeed, NodeServices
from crewlet.web.mattermost_feed import PostReceiver as PostReceiver

PATH: Final = "/api/v4/websocket"
FRAME_BYTES: Final = 6 * 1024 * 1024
"""Maximum frame size, equal to the limit for a webhook body."""

FIRST_WAIT_S: Final = 0.5
CLOSE_S: Final = 2.0

# The library's debug log would include the access token in handshakes and frames.
_SILENT_LOGGER: Final = logging.getLogger("crewlet.web.mattermost_socket.wire")
_SILENT_LOGGER.setLevel(logging.CRITICAL + 1)

log = structlog.get_logger()


class MattermostSocket:
    """Stays connected until stopped. The reconnect backoff doubles from `first_wait_s` to 30 s."""

    def __init__(
        self,
        url: str,
        token: Secret,
        receiver: PostReceiver,
        *,
        first_wait_s: float = FIRST_WAIT_S,
        services: NodeServices | None = None,
    ) -> None:
        self._url = url
        self._token = token
        self._feed = MattermostFeed(
            url, token, receiver, services or NodeServices(), first_wait_s=first_wait_s
        )
        self.status = self._feed.status
        self._backoff = Backoff(first_wait_s, LONGEST_WAIT_S)
        self._waits = self._backoff.waits()
        self._connection_id = ""
        self._next_seq = 0  # the sequence number of the next expected frame
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        assert self._task is None, "started twice"
        self._task = asyncio.create_task(self._run(), name="mattermost-socket")

    async def stop(self) -> None:
        """Disconnect. Idempotent. Unpublished posts are fetched by the next start."""
        task = self._task
        self._task = None
        if task is not None:
            task.cancel()
            await asyncio.wait([task], timeout=CLOSE_S * 2)
        await self._feed.close()

    async def _run(self) -> None:
        while True:
            try:
                await self._listen()
                reason = "the server closed the connection"
            except (websockets.WebSocketException, OSError, TimeoutError) as error:
                reason = f"{type(error).__name__}: {error}"[:200]
                if network.setup_error(error):
                    reason = network.describe(error)
                if isinstance(error, websockets.InvalidHandshake | websockets.InvalidURI):
                    self._reset_resume()
            except Exception as error:  # the listener must outlive any single frame
                reason = type(error).__name__
                log.exception("mattermost_socket_failed", url=self._url)
                self._reset_resume()
            reason = reason.replace(self._token.reveal(), "***")
            self.status.state = "disconnected"
            self.status.note = reason
            wait_s = self._next_backoff()
            log.warning("mattermost_socket_lost", url=self._url, reason=reason, wait_s=wait_s)
            await asyncio.sleep(wait_s)

    async def _listen(self) -> None:
        url = address(self._url, self._connection_id, self._next_seq)
        async with websockets.connect(
            url,
            additional_headers={"Authorization": f"Bearer {self._token.reveal()}"},
            max_size=FRAME_BYTES,
            max_queue=16,
            close_timeout=CLOSE_S,
            logger=_SILENT_LOGGER,
            **network.websocket_options(url),
        ) as connection:
            await self._read_frames(connection)

    async def _read_frames(self, connection: websockets.ClientConnection) -> None:
        """Handle frames until the server closes, and fetch missed posts when that is due.

        On a new connection, the fetch waits for the first frame. Only that frame proves that the
        server will send all later posts, so that none falls between the fetch and the socket.
        """
        subscribed = bool(self._connection_id)
        self.status.state = "connected" if self._feed.fetch_in_s() is None else "behind"
        self.status.note = ""
        while True:
            if subscribed and self._feed.fetch_in_s() == 0:
                await self._feed.catch_up()
            try:
                async with asyncio.timeout(self._feed.fetch_in_s() if subscribed else None):
                    message = await connection.recv()
            except TimeoutError:
                continue
            except websockets.ConnectionClosedOK:
                return
            subscribed = True
            await self._on_frame(message)

    async def _on_frame(self, message: str | bytes) -> None:
        try:
            frame = loads(message)
        except (msgspec.MsgspecError, ValueError, RecursionError) as error:
            log.warning("mattermost_frame_unreadable", error=type(error).__name__)
            return
        event = fields.text(frame, "event")
        if (fields.number(frame, "seq") or 0) > self._next_seq:
            self._feed.fell_behind()
        if event == "hello":
            self._on_hello(frame)
        elif event == POSTED:
            await self._feed.posted(frame)
        elif event == REACTED:
            await self._feed.reacted(frame)
        else:
            log.debug("mattermost_frame_ignored", frame=event[:80])
        self._advance(frame)

    def _on_hello(self, frame: Any) -> None:
        """Store the connection id. A new id means that the server kept no missed frames."""
        name = fields.name(frame, "data", "connection_id")
        resumed = bool(name) and name == self._connection_id
        self._connection_id = name
        if not resumed:
            self._feed.fell_behind()
        log.info("mattermost_socket_open", url=self._url, resumed=resumed)

    def _advance(self, frame: Any) -> None:
        """Advance the resume position. Called after publishing, so a reconnect loses no post."""
        self._waits = self._backoff.waits()
        number = fields.at(frame, "seq")
        if isinstance(number, int) and not isinstance(number, bool):
            self._next_seq = number + 1

    def _reset_resume(self) -> None:
        """Start afresh on the next connection, as the server may have dropped the old id."""
        self._connection_id = ""
        self._next_seq = 0

    def _next_backoff(self) -> float:
        """Return the next backoff, with jitter so that nodes do not all reconnect at once."""
        return round(next(self._waits) * random.uniform(0.75, 1.25), 3)  # noqa: S311


def address(url: str, connection_id: str = "", following: int = 0) -> str:
    """Return the websocket URL. With `connection_id`, it resumes at frame `following`."""
    parts = urlsplit(url)
    scheme = "wss" if parts.scheme == "https" else "ws"
    resume = {"connection_id": connection_id, "sequence_number": following}
    query = f"?{urlencode(resume)}" if connection_id else ""
    return f"{scheme}://{parts.netloc}{parts.path.rstrip('/')}{PATH}{query}"


@asynccontextmanager
async def listening(
    integration: MattermostIntegration | None,
    receiver: PostReceiver,
    services: NodeServices | None = None,
) -> AsyncIterator[Sequence[FeedStatus]]:
    """Run one websocket client per access token during the block, and yield their states."""
    if integration is None or not integration.url:
        yield ()
        return
    sockets = [
        MattermostSocket(integration.url, token, receiver, services=services)
        for token in integration.access_tokens()
    ]
    for socket in sockets:
        socket.start()
    try:
        yield [socket.status for socket in sockets]
    finally:
        await asyncio.gather(*(socket.stop() for socket in sockets))
