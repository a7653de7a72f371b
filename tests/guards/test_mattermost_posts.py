"""Each post at Mattermost is published once and in order, or its loss is on record."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

import httpx2
import pytest
from websockets.exceptions import InvalidHandshake

from actors.ports import TooLarge, Unavailable
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.errors import CorruptEvent, StoreUnavailable
from crewlet.web import mattermost_feed, mattermost_history, mattermost_socket
from crewlet.web.mattermost_feed import NodeServices
from tests.guards.virtual import now, virtual
from tests.guards.wires import wired

COMPANY = """
name: T
roles: [name: dev]
integrations: {mattermost: {url: "https://chat.test", access_token: "${T}"}}
"""
MINUTE_MS = 60_000


class Chat:
    """The server, with the channels `c` and `d`, and also the node's edge."""

    def __init__(self, monkeypatch):
        self.posts, self.heard, self.gaps, self.errors = [], [], [], []
        self.failing = {}
        self.now_ms = 10**12
        self.client = MemoryBroker().client("n1")
        self.wires = wired(monkeypatch, mattermost_socket, self.answer)
        monkeypatch.setattr(mattermost_feed, "time", SimpleNamespace(monotonic=now))
        monkeypatch.setattr(mattermost_history, "PAGE", 2)
        self.post("old")

    def post(self, id, channel="c", after_ms=MINUTE_MS, user="ann"):
        self.now_ms += after_ms
        post = {"id": id, "channel_id": channel, "create_at": self.now_ms, "user_id": user}
        self.posts.insert(0, post)
        return {"event": "posted", "data": {"post": json.dumps(post)}}

    def answer(self, request):
        path = request.url.path.removeprefix("/api/v4/")
        if path in self.failing:
            return httpx2.Response(self.failing[path])
        match path.split("/"):
            case ["users", "me", "channels"]:
                last = {post["channel_id"]: post["create_at"] for post in self.posts[::-1]}
                found = [{"id": id, "last_post_at": at} for id, at in last.items()]
            case ["channels", id, "posts"]:
                posts = {post["id"]: post for post in self.posts if post["channel_id"] == id}
                before = request.url.params.get("before")
                start = list(posts).index(before) + 1 if before else 0
                found = {"order": list(posts)[start : start + 2], "posts": posts}
            case ["posts", id]:
                found = next(post for post in self.posts if post["id"] == id)
            case _:
                found = {"id": "bot", "username": "bot"}
        return httpx2.Response(200, json=found)

    async def hear(self, vendor, headers, body, trace):
        if self.errors:
            raise self.errors.pop()
        self.heard.append(headers[":delivery"].removesuffix("@bot"))
        assert headers[":delivery"].endswith("@bot") or "reaction" in body.decode()
        return True

    async def tell(self, *frames):
        await self.wires[-1].tell(*frames)
        await asyncio.sleep(5)

    @asynccontextmanager
    async def listening(self):
        await self.client.start()
        integration = parse_company(COMPANY, env={"T": "a-token"}).integrations.mattermost
        services = NodeServices(
            store=self.client.store, is_agent="bot".__eq__, record_gap=self.gaps.append
        )
        async with mattermost_socket.listening(integration, self, services) as (self.status,):
            await asyncio.sleep(1)
            await self.tell(hello())
            yield
        assert not [task for task in asyncio.all_tasks() if task.get_name() == "mattermost-socket"]


def hello(id="one"):
    return {"event": "hello", "seq": 0, "data": {"connection_id": id}}


@virtual
async def test_the_next_node_fetches_what_was_posted_meanwhile(monkeypatch):
    chat = Chat(monkeypatch)
    async with chat.listening():
        await chat.tell("no JSON", {"event": "typing", "seq": 1}, chat.post("a") | {"seq": 2})
    for id, channel in zip("bcdef", "cdccc", strict=True):
        chat.post(id, channel, after_ms=1)
    for fetched in (5, 0):
        async with chat.listening():
            assert (chat.status.state, chat.status.fetched) == ("connected", fetched)
    assert chat.heard == list("abcdef") and not chat.gaps


@pytest.mark.parametrize(
    ("error", "is_lost"),
    [
        (Unavailable("away"), False),
        (StoreUnavailable("away"), False),
        (TooLarge("big"), True),
        (CorruptEvent("no"), True),
    ],
)
@virtual
async def test_a_post_waits_for_the_broker_or_is_on_record(error, is_lost, monkeypatch):
    chat = Chat(monkeypatch)
    async with chat.listening():
        chat.errors = [error]
        await chat.tell(chat.post("a"), chat.post("b"))
        assert chat.heard == (["b"] if is_lost else ["a", "b"])
        assert len(chat.gaps) == chat.status.gaps == is_lost


@pytest.mark.parametrize(
    ("end", "query"),
    [
        (None, "?connection_id=one&sequence_number=2"),
        (OSError("a-token"), "?connection_id=one&sequence_number=2"),
        (InvalidHandshake(), ""),
        (KeyError("bug"), ""),
    ],
)
@virtual
async def test_a_new_connection_goes_on_after_the_last_post_or_fetches(end, query, monkeypatch):
    chat = Chat(monkeypatch)
    async with chat.listening():
        await chat.wires[0].tell(chat.post("a") | {"seq": 1}, end)
        assert chat.status.state == "disconnected" and "a-token" not in chat.status.note
        await asyncio.sleep(1)
        assert chat.wires[1].url == f"wss://chat.test/api/v4/websocket{query}"
        chat.post("b")
        await chat.tell(hello("two"))
        assert chat.heard == ["a", "b"]


@virtual
async def test_posts_are_fetched_once_the_store_answers_again(monkeypatch):
    chat = Chat(monkeypatch)
    async with chat.listening():
        chat.post("a")
        with monkeypatch.context() as patch:
            get = AsyncMock(side_effect=StoreUnavailable("away"))
            patch.setattr(chat.client.store, "get", get)
            await chat.tell(hello("two"))
            assert 1 < get.call_count < 5 and len(chat.wires) == 1
        await asyncio.sleep(60)
        assert chat.heard == ["a"]


@virtual
async def test_a_skipped_frame_is_fetched_as_soon_as_the_server_answers(monkeypatch):
    chat = Chat(monkeypatch)
    async with chat.listening():
        chat.failing["channels/c/posts"] = 503
        chat.post("a")
        await chat.tell(chat.post("b") | {"seq": 2})
        await chat.tell(chat.post("c") | {"seq": 3})
        await asyncio.sleep(60)
        assert (chat.heard, chat.status.state, len(chat.gaps)) == (["b", "c"], "behind", 1)
        chat.failing.clear()
        await asyncio.sleep(60)
        assert (chat.heard, chat.status.state) == (["b", "c", "a"], "connected")


@pytest.mark.parametrize(
    ("trouble", "heard", "words"),
    [
        ("channels/c/posts", "x", "HTTP 403"),
        ("users/me/channels", "", "could not be fetched"),
        ("many", "xbc", "the limit is 2 posts"),
        ("old", "xbc", "older than 7 days"),
    ],
)
@virtual
async def test_posts_that_cannot_be_fetched_are_on_record(trouble, heard, words, monkeypatch):
    chat = Chat(monkeypatch)
    async with chat.listening():
        chat.post("a")
        chat.post("x", "d", after_ms=1 + mattermost_history.MAX_AGE_MS * (trouble == "old"))
        for id in "bc":
            chat.post(id, after_ms=1)
    chat.failing[trouble] = 403
    monkeypatch.setattr(mattermost_history, "MAX_POSTS", 2 if trouble == "many" else 9)
    async with chat.listening():
        await asyncio.sleep(60)
    (gap,) = chat.gaps
    assert chat.heard == list(heard) and words in gap
    if heard:
        async with chat.listening():
            assert chat.gaps == [gap], "it is reported once"


@virtual
async def test_a_reaction_is_published_if_it_answers_an_agent(monkeypatch):
    chat = Chat(monkeypatch)
    async with chat.listening():
        chat.post("own", user="bot")
        chat.failing["posts/gone"] = 404
        for id in ("old", "own", "gone"):
            reaction = {"post_id": id, "user_id": "ann", "emoji_name": "x", "create_at": 1}
            await chat.tell({"event": "reaction_added", "data": {"reaction": json.dumps(reaction)}})
        assert chat.heard == ["own:ann:x:1"] and "post gone" in "".join(chat.gaps)
