"""Posts in Mattermost.

A post's marker, by which crewlet finds it again, is stored in its `props`. It is also sent as the
`pending_post_id`.
"""

import asyncio
import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.thread import Comment, moment, parsed
from crewlet.sources import chat, fields
from crewlet.sources.mattermost.posts import body_of, of_post

TYPING_EVERY_S: Final = 4.0
"""How often the typing signal is repeated. By default, Mattermost shows it for five seconds."""

_ID: Final = re.compile(r"[\w-]*", re.ASCII)


class MattermostThread:
    """A Mattermost channel, or one thread in it. Implements `ChatThread`."""

    def __init__(self, api: VendorApi, destination: Destination) -> None:
        self._api = api
        self._channel = parsed(_ID, destination.item)[0]
        self._post = parsed(_ID, destination.thread)[0]
        self._root = ""

    async def comments(self, since: datetime) -> Sequence[Comment]:
        root = await self._find_root()
        path = f"/api/v4/channels/{self._channel}/posts"
        answer = await self._api.get(path, since=int(since.timestamp() * 1000))
        posts = fields.obj(answer, "posts").values()
        return [_comment(post) for post in posts if fields.text(post, "root_id") == root]

    async def whole(self) -> Sequence[Comment]:
        answer = await self._api.get(f"/api/v4/posts/{self._post}/thread")
        return [_comment(post) for post in fields.obj(answer, "posts").values()]

    async def post(self, text: str, marker: str) -> Comment:
        body = {
            "channel_id": self._channel,
            "root_id": await self._find_root(),
            "message": text,
            "pending_post_id": marker,
            "props": {"crewlet_post": marker},
        }
        return _comment(await self._api.post("/api/v4/posts", body))

    async def show_working(self, account: str, post: str) -> None:
        path = f"/api/v4/users/{parsed(_ID, account)[0]}/typing"
        body = {"channel_id": self._channel, "parent_id": await self._find_root()}
        while True:
            await self._api.post(path, body, writes=False)
            await asyncio.sleep(TYPING_EVERY_S)

    async def direct_channel(self, own: str, account: str) -> str:
        channel = await self._api.post("/api/v4/channels/direct", [own, account], writes=False)
        return fields.text(channel, "id")

    async def mention(self, account: str) -> str:
        user = await self._api.get(f"/api/v4/users/{parsed(_ID, account)[0]}")
        return f"@{fields.text(user, 'username')}"

    async def explain(self, failure: PostFailed) -> PostFailed:
        # A 403 says that the account is not in this channel. A refused token gets 401.
        return PostFailed("permanent", str(failure)) if failure.status == 403 else failure

    async def _find_root(self) -> str:
        """Return the id of the thread's first post, or '' outside a thread.

        It is looked up, because an outgoing webhook names only its own post, which may be a reply.
        """
        if self._post and not self._root:
            post = await self._api.get(f"/api/v4/posts/{self._post}")
            self._root = fields.text(post, "root_id") or self._post
        return self._root


def _comment(post: object) -> Comment:
    ms = fields.at(post, "create_at")
    return Comment(
        id=fields.text(post, "id"),
        author=(fields.text(post, "user_id"),),
        at=moment(chat.moment(f"{ms / 1000:.3f}")) if isinstance(ms, int) else None,
        marker=fields.text(post, "props", "crewlet_post"),
        text=fields.text(post, "message"),
        shown=body_of(of_post(fields.obj(post))),
    )
