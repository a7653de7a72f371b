"""Publishes the posts that one Mattermost account receives, and fetches those that it missed.

Each post is first completed with facts from the server's API. Every node publishes a post under the
same id, so the broker keeps one copy per account. The frames of two accounts differ in their
mentions, so both are routed; a seat is still woken once. If posts may be lost, the feed reports a
gap.
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import Final, Protocol

import msgspec
import structlog
from msgspec import Struct

from actors.machines.retry_policy import Backoff, backoff_s
from actors.ports import BrokerError, TooLarge
from actors.retry import level_of
from crewlet.broker.coordination.store import Store
from crewlet.company.secret import Secret
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.events import Trace
from crewlet.sources import fields
from crewlet.sources.body import DELIVERY
from crewlet.sources.fields import Payload
from crewlet.sources.mattermost.posts import CONTEXT, identifier, inner
from crewlet.web.mattermost_api import ApiError, MattermostApi
from crewlet.web.mattermost_context import FrameContext
from crewlet.web.mattermost_history import Position, StoredPosition, created, missed_posts, shown

LONGEST_WAIT_S: Final = 30.0

_JSON: Final[Mapping[str, str]] = {"content-type": "application/json"}

log = structlog.get_logger()


class PostReceiver(Protocol):
    """The part of the node that the websocket client uses."""

    async def hear(
        self, vendor: str, headers: Mapping[str, str], body: bytes, trace: Trace
    ) -> bool:
        """Publish a post and wait until it is durable. Return False for a duplicate."""


class NodeServices(Struct, frozen=True, kw_only=True):
    """What the feed needs from a node, besides a `PostReceiver`.

    - `store` keeps the position of the last published post across restarts.
    - `is_agent` tells whether a Mattermost user id is an agent's.
    - `record_gap` writes a description of lost posts to the event history.
    """

    store: Store | None = None
    is_agent: Callable[[str], bool] = lambda user_id: False
    record_gap: Callable[[str], None] = lambda detail: None


class FeedStatus(Struct, kw_only=True):
    """One Mattermost account, as `crewlet status` shows it.

    - `state` is connecting, connected, behind or disconnected, and `note` is the reason for it.
    - `fetched` counts the missed posts that were fetched, and `gaps` the reports of lost ones. Both
      count from when the account was configured on this node.
    - `last_gap` describes the latest gap.
    """

    account: str = ""
    state: str = "connecting"
    note: str = ""
    fetched: int = 0
    gaps: int = 0
    last_gap: str = ""


class MattermostFeed:
    """Publishes posts in order, and stores how far it has come.

    While missed posts are still to be fetched, live posts do not advance that position. Otherwise a
    restart would skip the missed ones.
    """

    def __init__(
        self,
        url: str,
        token: Secret,
        receiver: PostReceiver,
        services: NodeServices,
        *,
        first_wait_s: float,
    ) -> None:
        self._url = url
        self._receiver = receiver
        self._services = services
        self._backoff = Backoff(first_wait_s, LONGEST_WAIT_S)
        self._failures = 0
        self._api = MattermostApi(url, token, first_wait_s=first_wait_s)
        self._context = FrameContext(self._api, services.is_agent)
        self._account = ""
        self._position: StoredPosition | None = None
        self._published_while_behind: set[str] = set()
        self._fetch_at: float | None = 0.0  # when to fetch missed posts; None if none is missing
        self.status = FeedStatus()

    async def close(self) -> None:
        await self._api.close()

    def fetch_in_s(self) -> float | None:
        """Return the time until `catch_up` is due, or None if no post is missing."""
        return None if self._fetch_at is None else max(0.0, self._fetch_at - time.monotonic())

    def fell_behind(self) -> None:
        """Note that the server did not send every frame."""
        self._fetch_at = 0.0

    async def catch_up(self) -> None:
        """Publish the missed posts. If that fails, record a gap, and retry if it can help."""
        try:
            await self._fetch()
        except (ApiError, StoreUnavailable) as error:
            known = self._position.known if self._position else None
            since = f" since {shown(known.floor)}" if known else ""
            detail = f"posts missed{since} could not be fetched: {error}"
            if isinstance(error, ApiError) and error.final:
                self._gap(detail)
            else:
                if not self._failures:
                    self._gap(f"{detail}; the node keeps trying")
                self._failures += 1
                self._fetch_at = time.monotonic() + backoff_s(self._failures + 1, self._backoff)
                self.status.state = "behind"
                self.status.note = detail
                return
        self._fetch_at = None
        self._failures = 0
        self._published_while_behind.clear()
        self.status.state = "connected"
        self.status.note = ""

    async def _fetch(self) -> None:
        """Publish the posts after the stored position, except those that came live meanwhile."""
        if self._position is None:
            me = await self._api.me()
            self._account, self.status.account = identifier(me, "id"), fields.name(me, "username")
            self._position = StoredPosition(self._services.store, self._url, self._account)
        before = await self._position.read()
        missed = await missed_posts(self._api, before)
        for detail in missed.gaps:
            self._gap(detail)
        for post, channel in missed.posts:
            if post["id"] not in self._published_while_behind:
                frame = await self._context.frame_of(post, channel, self._account)
                await self._publish_post(frame, post)
                self.status.fetched += 1
            await self._advance(Position(0, {post["id"]: created(post)}))
        if before is None or missed.gaps:  # a gap is reported once
            await self._advance(Position(missed.until))
        if missed.posts:
            log.info("mattermost_posts_fetched", url=self._url, posts=len(missed.posts))

    async def posted(self, frame: Payload) -> None:
        """Publish a post that arrived on the websocket."""
        post, _ = inner(fields.obj(frame, "data"), "post")
        await self._publish_post(frame, post)
        post_id = identifier(post, "id")
        if self._fetch_at is not None:
            self._published_while_behind.add(post_id)
        elif post_id and created(post):
            await self._advance(Position(0, {post_id: created(post)}))

    async def reacted(self, frame: Payload) -> None:
        """Publish a reaction if it answers an agent's post."""
        reaction, _ = inner(fields.obj(frame, "data"), "reaction")
        parts = [
            str(reaction.get(key)) for key in ("post_id", "user_id", "emoji_name", "create_at")
        ]
        try:
            answer = await self._context.answer(frame)
        except ApiError as error:
            self._gap(f"a reaction to post {identifier(reaction, 'post_id')} was dropped: {error}")
            return
        if answer is not None:
            await self._publish(":".join(parts), answer)

    async def _publish_post(self, frame: Payload, post: Payload) -> None:
        context, fault = await self._context.of_post(post)
        if fault:
            self._gap(fault)
        post_id = identifier(post, "id")
        key = f"{post_id}@{self._account}" if post_id and self._account else post_id
        await self._publish(key, {**frame, CONTEXT: context})

    async def _advance(self, reached: Position) -> None:
        if self._position is None:
            return
        try:
            await self._position.advance(reached)
        except StoreUnavailable as error:  # the next post writes it; at worst posts are refetched
            log.log(level_of(error), "mattermost_position_not_stored", error=str(error)[:200])

    async def _publish(self, key: str, frame: Payload) -> None:
        """Publish one frame, retrying without limit. Later frames wait in the socket."""
        headers = {**_JSON, DELIVERY: key}
        body = msgspec.json.encode(frame)
        for wait_s in self._backoff.waits():
            try:
                new = await self._receiver.hear("mattermost", headers, body, Trace.root())
            except TooLarge:
                self._gap(f"post {key} was dropped: {len(body)} bytes are too large")
                return
            except (BrokerError, CrewletError, ConnectionError, TimeoutError) as error:
                if isinstance(error, CrewletError) and error.blame == "caller":
                    self._gap(f"post {key} was refused: {error.code}")
                    return
                log.log(
                    level_of(error),
                    "mattermost_publish_retry",
                    error=str(error)[:200],
                    wait_s=wait_s,
                )
                await asyncio.sleep(wait_s)
            else:
                log.debug("mattermost_post_published", duplicate=not new)
                return

    def _gap(self, detail: str) -> None:
        self.status.gaps += 1
        self.status.last_gap = detail
        log.warning("mattermost_gap", url=self._url, account=self.status.account, detail=detail)
        self._services.record_gap(detail)
