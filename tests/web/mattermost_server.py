"""A small Mattermost server on loopback: the websocket and the API calls that crewlet uses.

Each user's access token is `token-NAME`, and its id `NAMEid`. It never resumes a websocket.
"""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any
from urllib.parse import parse_qs, urlsplit

from websockets.server import ServerProtocol

USERS = ("ann", "dev", "ops", "listener")
CHANNELS = {
    "town": {"type": "O", "name": "town", "display_name": "Town"},
    "dmdev": {"type": "D", "name": "annid__devid"},
    "dmops": {"type": "D", "name": "annid__opsid"},
}


class Connection:
    def __init__(self, user: str, protocol: ServerProtocol, writer: asyncio.StreamWriter) -> None:
        self.user, self.protocol, self.writer, self.seq = user, protocol, writer, 0

    def send(self, event: str, data: dict[str, Any]) -> None:
        frame = {"event": event, "data": data, "broadcast": {}, "seq": self.seq}
        self.seq += 1
        self.protocol.send_text(json.dumps(frame).encode())
        self.flush()

    def flush(self) -> None:
        self.writer.writelines(self.protocol.data_to_send())


class Mattermost:
    """`failing` maps a part of an API path to the status that its calls get."""

    def __init__(self) -> None:
        self.url = ""
        self.now = 1_772_359_200_000
        self.posts: list[dict[str, Any]] = []
        self.connections: list[Connection] = []
        self.failing: dict[str, int] = {}
        self.redirect = ""
        self.heads: list[str] = []

    def write(self, user: str, text: str, channel: str = "town", **more: Any) -> str:
        """Store a post, and send it to the connected members unless `silent` is set."""
        self.now += 1000
        silent = more.pop("silent", False)
        post = {"id": f"p{len(self.posts)}", "user_id": f"{user}id", "channel_id": channel}
        self.posts.append({**post, "message": text, "create_at": self.now, **more})
        about = {f"channel_{key}": value for key, value in CHANNELS[channel].items()}
        for each in self.connections:
            if not silent and channel in _channels_of(each.user):
                own = {"mentions": f'["{each.user}id"]'} if f"@{each.user}" in text else {}
                each.send("posted", {"post": json.dumps(self.posts[-1]), **about, **own})
        return post["id"]

    def react(self, user: str, post_id: str) -> None:
        reaction = {"user_id": f"{user}id", "post_id": post_id, "channel_id": "town"}
        reaction |= {"emoji_name": "+1"}
        for each in self.connections:
            each.send("reaction_added", {"reaction": json.dumps(reaction)})

    def disconnect(self) -> None:
        while self.connections:
            self.connections.pop().writer.close()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError, asyncio.IncompleteReadError):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            self.heads.append(head)
            target, *lines = head.strip().split("\r\n")
            headers = {k.lower(): v for k, _, v in (line.partition(": ") for line in lines)}
            path = target.split()[1]
            user = headers.get("authorization", "").removeprefix("Bearer token-")
            if self.redirect:
                _respond(writer, 307, {}, f"location: {self.redirect}{path}\r\n")
            elif user not in USERS:
                _respond(writer, 401, {})
            elif "upgrade" in headers:
                await self._websocket(user, head, reader, writer)
            else:
                body = await reader.readexactly(int(headers.get("content-length", 0)))
                status = next((code for part, code in self.failing.items() if part in path), 200)
                _respond(writer, status, self._api(user, path, body))
        writer.close()

    async def _websocket(
        self, user: str, head: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        protocol = ServerProtocol()
        protocol.receive_data(head.encode())
        protocol.send_response(protocol.accept(protocol.events_received()[0]))
        connection = Connection(user, protocol, writer)
        connection.send("hello", {"connection_id": f"connection{len(self.heads)}"})
        self.connections.append(connection)
        while not protocol.close_rcvd and (data := await reader.read(4096)):
            protocol.receive_data(data)
            connection.flush()
        with suppress(ValueError):
            self.connections.remove(connection)

    def _api(self, user: str, path: str, body: bytes) -> object:
        url = urlsplit(path)
        match url.path.split("/")[3:]:
            case ["users", "me", "channels"]:
                return [self._channel(channel) for channel in _channels_of(user)]
            case ["users", "usernames"]:
                return [_user(name) for name in json.loads(body) if name in USERS]
            case ["users", name]:
                return _user(user if name == "me" else name.removesuffix("id"))
            case ["posts", post_id]:
                return self.posts[int(post_id[1:])]
            case ["channels", channel]:
                return self._channel(channel)
            case ["channels", channel, "posts"]:
                query = parse_qs(url.query)
                end = int(query["before"][0][1:]) if "before" in query else None
                posts = [post for post in self.posts[:end] if post["channel_id"] == channel]
                page = {post["id"]: post for post in posts[::-1][: int(query["per_page"][0])]}
                return {"order": list(page), "posts": page}
        raise AssertionError(path)

    def _channel(self, channel: str) -> dict[str, Any]:
        times = (post["create_at"] for post in self.posts if post["channel_id"] == channel)
        return {"id": channel, "last_post_at": max(times, default=0), **CHANNELS[channel]}


def _user(name: str) -> dict[str, str]:
    return {"id": f"{name}id", "username": name}


def _channels_of(user: str) -> list[str]:
    return [name for name, about in CHANNELS.items() if name == "town" or user in about["name"]]


def _respond(writer: asyncio.StreamWriter, status: int, content: object, extra: str = "") -> None:
    body = json.dumps(content)
    head = f"HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {len(body)}\r\n{extra}"
    writer.write(f"{head}\r\n{body}".encode())


@asynccontextmanager
async def mattermost() -> AsyncIterator[Mattermost]:
    chat = Mattermost()
    async with await asyncio.start_server(chat.serve, "127.0.0.1", 0) as server:
        chat.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            yield chat
        finally:
            chat.disconnect()
