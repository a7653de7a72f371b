"""Asks Mattermost's API for what a frame of its websocket leaves out.

`crewlet.sources.mattermost.posts` reads the added facts.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.mattermost import posts as mattermost_posts
from crewlet.sources.mattermost.posts import CONTEXT, POSTED, identifier, inner
from crewlet.web.mattermost_api import ApiError, MattermostApi

CACHE_S: Final = 300.0
"""Users can be created and renamed, so answers are not kept longer."""


class FrameContext:
    """Completes the frames of one account. `is_agent` tells whether a user id is an agent's."""

    def __init__(self, api: MattermostApi, is_agent: Callable[[str], bool]) -> None:
        self._api = api
        self._is_agent = is_agent
        self._user_ids: dict[str, str] = {}
        self._user_names: dict[str, str] = {}
        self._authors: dict[str, str] = {}
        self._cached_at = time.monotonic()

    async def of_post(self, post: Payload) -> tuple[dict[str, Any], str]:
        """Return a post's context, and an error text if its mentions could not be looked up."""
        self._expire()
        if not mattermost_posts.is_from_human(post):
            return {}, ""
        context: dict[str, Any] = {}
        if root := identifier(post, "root_id"):
            with suppress(ApiError):  # an author whose post was received is a follower anyway
                context["root_author"] = await self._author(root)
        names = [name.lower() for name in mattermost_posts.mentioned(fields.text(post, "message"))]
        try:
            await self._look_up(names)
        except ApiError as error:
            fault = f"the mentions in post {identifier(post, 'id')} were not looked up: {error}"
        else:
            fault = ""
        if ids := {name: found for name in names if (found := self._user_ids.get(name))}:
            context["user_ids"] = ids
        return context, fault

    async def answer(self, frame: Payload) -> Payload | None:
        """Return the frame of a reaction with its channel and post added. Raises ApiError.

        Return None unless it is a person's reaction to an agent's post.
        """
        self._expire()
        reaction, _ = inner(fields.obj(frame, "data"), "reaction")
        post_id = identifier(reaction, "post_id")
        if not post_id or self._is_agent(identifier(reaction, "user_id")):
            return None
        if not self._is_agent(await self._author(post_id)):
            return None
        post = await self._api.post(post_id)
        channel = await self._api.channel(identifier(post, "channel_id"))
        data = {**fields.obj(frame, "data"), **_channel_fields(channel)}
        reacted_to = {key: identifier(post, key) for key in ("user_id", "root_id")}
        return {**frame, "data": data, CONTEXT: {"post": reacted_to}}

    async def frame_of(self, post: Payload, channel: Payload, account: str) -> Payload:
        """Build the frame that the websocket would have sent for a fetched post."""
        data = {"post": msgspec.json.encode(post).decode(), **_channel_fields(channel)}
        with suppress(ApiError):  # the name is only shown; seats are matched by id
            data["sender_name"] = await self._name(identifier(post, "user_id"))
        if channel.get("type") == "G":  # the server notifies every member of a group channel
            data["mentions"] = msgspec.json.encode([account]).decode()
        return {"event": POSTED, "data": data, "broadcast": {"channel_id": channel["id"]}}

    async def _look_up(self, names: Sequence[str]) -> None:
        """Cache the user id of each name. A name that no user has gets ''."""
        if unknown := [name for name in names if name not in self._user_ids]:
            users = await self._api.users_by_name(unknown)
            self._user_ids |= dict.fromkeys(unknown, "")
            self._user_ids |= {fields.text(user, "username").lower(): user["id"] for user in users}

    async def _author(self, post_id: str) -> str:
        if post_id not in self._authors:
            self._authors[post_id] = identifier(await self._api.post(post_id), "user_id")
        return self._authors[post_id]

    async def _name(self, user_id: str) -> str:
        if user_id and user_id not in self._user_names:
            self._user_names[user_id] = "@" + fields.name(await self._api.user(user_id), "username")
        return self._user_names.get(user_id, "")

    def _expire(self) -> None:
        if time.monotonic() - self._cached_at > CACHE_S:
            self._user_ids = {}
            self._user_names = {}
            self._authors = {}
            self._cached_at = time.monotonic()


def _channel_fields(channel: Payload) -> dict[str, str]:
    return {
        "channel_type": fields.text(channel, "type"),
        "channel_name": fields.text(channel, "name"),
        "channel_display_name": fields.text(channel, "display_name"),
        "team_id": fields.text(channel, "team_id"),
    }
