"""The few calls of Mattermost's REST API that the websocket client needs."""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

import msgspec

from crewlet.common import network
from crewlet.company.secret import Secret
from crewlet.sources import fields
from crewlet.sources.body import loads
from crewlet.sources.fields import Payload
from crewlet.sources.mattermost.posts import identifier

if TYPE_CHECKING:
    import httpx2

PAGE: Final = 200
"""The largest page of posts that the server returns."""

TIMEOUT_S: Final = 10.0
TRIES: Final = 3


class ApiError(Exception):
    """A call failed. `final` is true if the server refused it, so that a retry will not help."""

    def __init__(self, message: str, *, final: bool = False) -> None:
        super().__init__(message)
        self.final = final


class MattermostApi:
    """Calls the API as one account. It follows no redirect, so the token stays with the server."""

    def __init__(self, url: str, token: Secret, *, first_wait_s: float) -> None:
        self._url = url.rstrip("/") + "/api/v4"
        self._token = token
        self._first_wait_s = first_wait_s
        self._client: httpx2.AsyncClient | None = None

    async def close(self) -> None:
        client = self._client
        self._client = None
        if client is not None:
            await client.aclose()

    async def me(self) -> Payload:
        return fields.obj(await self._call("/users/me"))

    async def channels(self) -> list[Payload]:
        """Return the account's channels in all teams, and its direct and group channels."""
        return _objects(await self._call("/users/me/channels"))

    async def channel(self, channel_id: str) -> Payload:
        return fields.obj(await self._call(f"/channels/{channel_id}"))

    async def post(self, post_id: str) -> Payload:
        return fields.obj(await self._call(f"/posts/{post_id}"))

    async def page(self, channel_id: str, before: str = "") -> list[Payload]:
        """Return a channel's newest posts, or those before a post, newest first.

        The parameter `since` is not used: it cuts its result at 1,000 posts without saying so.
        """
        query = f"per_page={PAGE}" + (f"&before={before}" if before else "")
        found = await self._call(f"/channels/{channel_id}/posts?{query}")
        order = fields.at(found, "order")
        if not isinstance(order, list):
            raise ApiError("the answer is not a list of posts", final=True)
        return _objects([fields.at(found, "posts", str(post_id)) for post_id in order])

    async def users_by_name(self, names: Sequence[str]) -> list[Payload]:
        """Return the users with these names. Other names are left out."""
        return _objects(await self._call("/users/usernames", names))

    async def user(self, user_id: str) -> Payload:
        return fields.obj(await self._call(f"/users/{user_id}"))

    async def _call(self, path: str, content: Sequence[str] | None = None) -> Any:
        """GET the path, or POST `content` to it, up to TRIES times. Raises ApiError."""
        for attempt in range(TRIES - 1):
            try:
                return await self._request(path, content)
            except ApiError as error:
                if error.final:
                    raise
            await asyncio.sleep(self._first_wait_s * 2**attempt)
        return await self._request(path, content)

    async def _request(self, path: str, content: Sequence[str] | None) -> Any:
        import httpx2  # slow to import, and most companies have no Mattermost

        method = "GET" if content is None else "POST"
        call = f"{method} /api/v4{path.partition('?')[0]}"
        try:
            self._client = self._client or httpx2.AsyncClient(
                headers={"Authorization": f"Bearer {self._token.reveal()}"},
                timeout=TIMEOUT_S,
                transport=network.route(self._url).transport(),
            )
            response = await self._client.request(method, self._url + path, json=content)
        except (httpx2.HTTPError, network.NetworkSetupError) as error:
            raise ApiError(f"{call}: {network.describe(error)}") from None
        status = response.status_code
        if status != 200:
            raise ApiError(
                f"{call}: HTTP {status}", final=status < 500 and status not in (408, 429)
            )
        try:
            return loads(response.content)
        except msgspec.MsgspecError, ValueError, RecursionError:
            raise ApiError(f"{call}: the answer is not JSON") from None


def _objects(value: object) -> list[Payload]:
    """Return the entries of a list that have a valid id."""
    return [entry for entry in value if identifier(entry, "id")] if isinstance(value, list) else []
