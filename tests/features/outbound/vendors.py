"""Fake GitHub, GitLab, Slack, Mattermost and Jira, with the routes and fields of their API docs.

Each lives below its name on one server: `serving()` on loopback, or `transport` in virtual time.
"""

import json
import re
import threading
from base64 import b64encode
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

import httpx2

VENDORS = ("github", "gitlab", "slack", "mattermost", "jira")
TOKENS = {vendor: f"token-of-{vendor}" for vendor in VENDORS} | {"jira": "dev@x.test:token-of-jira"}
ACCOUNTS = dict(zip(VENDORS, ("octo-dev", "octo-dev", "UDEV", "devid", "acc-dev"), strict=True))

LOSE = "store the post and lose the response"
DROP = "lose the request"


@dataclass
class Post:
    id: int
    vendor: str
    path: str
    sent: dict
    at: datetime
    author: str

    @property
    def text(self):
        return self.sent.get("body") or self.sent.get("text") or self.sent["message"]

    @property
    def shown(self):
        return re.sub(r"\n\n<!--.*-->$", "", self.text)

    def as_json(self):
        """The fields of all vendors; their names do not collide, but for `user`."""
        at, who = self.at.replace(microsecond=0).isoformat(), self.author
        return {
            **self.sent,
            "id": str(self.id) if self.vendor in ("mattermost", "jira") else self.id,
            "user": who if self.vendor == "slack" else {"login": who},
            "user_id": who,
            "author": {"username": who, "accountId": who, "login": who},
            "html_url": f"http://vendor.test/{self.id}",
            "ts": f"{self.at.timestamp():.6f}",
            "create_at": int(self.at.timestamp() * 1000),
            **dict.fromkeys(("created_at", "created", "createdAt"), at),
        }


class Vendors:
    """`faults` are used up by posting requests; `refuse` answers all requests that match a key."""

    def __init__(self, now=lambda: datetime.now(UTC)):
        self.now = now
        self.posts = []
        self.requests = []
        self.faults = []
        self.refuse = {}
        self.signs = []

    def add(self, vendor, path, sent, author=""):
        post = Post(len(self.posts) + 1, vendor, path, sent, self.now(), author or ACCOUNTS[vendor])
        self.posts.append(post)
        return post

    def answer(self, request):
        path, _, query = request.url.raw_path.decode().partition("?")
        self.requests.append(line := f"{request.method} {path}")
        _, vendor, path = path.split("/", 2)
        basic = f"Basic {b64encode(TOKENS[vendor].encode()).decode()}"
        wanted = basic if vendor == "jira" else f"Bearer {TOKENS[vendor]}"
        assert request.headers["authorization"] == wanted
        for pattern, response in self.refuse.items():
            if re.search(pattern, line):
                return response
        body = json.loads(request.content) if request.content else None
        reads = "conversations." in path or path.endswith(("/direct", "/typing", ".setStatus"))
        reads = reads or (path == "graphql" and body["query"].startswith("query"))
        fault = self.faults.pop(0) if self.faults and body and not reads else None
        if isinstance(fault, httpx2.Response):
            return fault
        content = None
        if fault != DROP:
            content = getattr(self, f"_{vendor}")(f"/{path}", dict(parse_qsl(query)), body)
        if fault:
            raise httpx2.ReadError("the connection was closed")
        headers = {"date": format_datetime(self.now(), usegmt=True)}
        if content is None:
            return httpx2.Response(404, json={"message": "Not Found"})
        return httpx2.Response(200, json=content, headers=headers)

    def _listed(self, vendor, prefix=""):
        mine = (post for post in self.posts if post.vendor == vendor)
        return [post.as_json() for post in mine if post.path.startswith(prefix)]

    def _github(self, path, query, body):
        if path == "/graphql":
            return {"data": self._graphql(body["variables"])}
        if path == "/repos/acme/app":
            return {"id": 1}
        if not re.fullmatch(r"/repos/acme/app/\w+/\w+/(reviews|comments(/\d+/replies)?)", path):
            return None
        if body:
            return self.add("github", path, body).as_json()
        return _page(self._listed("github", path), query)

    def _graphql(self, variables):
        if "input" in variables:
            post = self.add("github", "discussion", variables["input"])
            return {"addDiscussionComment": {"comment": post.as_json()}}
        replies = [{"id": "DC_2", "databaseId": 2}, *self._listed("github", "discussion")]
        first = {"id": "DC_1", "databaseId": 1, "replies": {"nodes": replies}}
        return {"repository": {"discussion": {"id": "D_7", "comments": {"nodes": [first]}}}}

    def _gitlab(self, path, query, body):
        item = r"/api/v4/projects/acme%2Fapp/(issues|merge_requests)/\d+/"
        if not (found := re.fullmatch(rf"({item})(discussions/\w+/)?notes", path)):
            return None
        if body:
            return self.add("gitlab", path, body).as_json()
        return _page(self._listed("gitlab", found[1])[::-1], query)

    def _slack(self, path, query, body):
        if path == "/conversations.open":
            return {"ok": True, "channel": {"id": f"D{body['users']}"}}
        if path == "/assistant.threads.setStatus":
            if not (body.get("channel_id") and body.get("thread_ts") and "status" in body):
                return {"ok": False, "error": "invalid_arguments"}
            self.signs.append((self.now(), body))
            return {"ok": True}
        if path == "/chat.postMessage":
            return {"ok": True, "message": self.add("slack", body["channel"], body).as_json()}
        listed = self._listed("slack", query["channel"])
        messages = [one for one in listed if query.get("ts") in (one.get("thread_ts"), one["ts"])]
        if query.get("include_all_metadata") != "true":
            messages = [one | {"metadata": {}} for one in messages]
        return {"ok": True, "messages": messages}

    def _mattermost(self, path, query, body):
        match path.split("/")[3:]:
            case ["posts"]:
                return self.add("mattermost", body["channel_id"], body).as_json()
            case ["posts", id]:
                return {"id": id, "root_id": "root" if id == "reply" else ""}
            case ["posts", id, "thread"]:
                posts = self._listed("mattermost")[::-1]
                roots = {one["id"]: one.get("root_id") or one["id"] for one in posts}
                thread = {one["id"]: one for one in posts if roots[one["id"]] == roots.get(id)}
                return {"order": list(thread), "posts": thread} if thread else None
            case ["channels", "direct"]:
                return {"id": "__".join(body)}
            case ["channels", channel, "posts"]:
                return {"posts": {one["id"]: one for one in self._listed("mattermost", channel)}}
            case ["users", "devid", "typing"] if body.get("channel_id"):
                self.signs.append((self.now(), body))
                return {"status": "OK"}
            case ["users", id]:
                return {"username": id.removesuffix("id")}

    def _jira(self, path, query, body):
        if path == "/rest/api/2/myself":
            return {"accountId": ACCOUNTS["jira"]}
        if not (found := re.fullmatch(r"/rest/api/2/issue/APP-\d+/comment(/\d+)?", path)):
            return None
        if found[1]:
            return {"visibility": {"type": "role", "value": "Staff"}} if found[1] == "/66" else {}
        if body:
            return self.add("jira", path, body).as_json()
        comments = self._listed("jira", path)[::-1]
        if query.get("expand") != "properties":
            comments = [one | {"properties": []} for one in comments]
        return {"comments": comments, "total": len(comments)}

    @property
    def transport(self):
        return httpx2.MockTransport(self.answer)

    @contextmanager
    def serving(self):
        """Serve on a free port, and yield the URL."""
        server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        server.vendors = self
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
            server.server_close()


def _page(items, query):
    size = int(query.get("per_page", 30))
    return items[(int(query.get("page", 1)) - 1) * size :][:size]


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        content = self.rfile.read(int(self.headers.get("content-length", 0)))
        url, headers = f"http://127.0.0.1{self.path}", dict(self.headers)
        try:
            request = httpx2.Request(self.command, url, headers=headers, content=content)
            response = self.server.vendors.answer(request)
        except httpx2.ReadError:
            return
        self.send_response_only(response.status_code)
        for name, value in response.headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.content)

    do_POST = do_GET
