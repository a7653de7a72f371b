"""Requests to a forge: conditional reads, writes, logs, and errors that name a missing right."""

import asyncio
import re
from collections import OrderedDict
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

import httpx2

from actors.ports import Clock
from crewlet.agents.workspaces.credentials import with_token_advice
from crewlet.company.sections.forge import Address
from crewlet.features.outbound.api import MAX_BYTES, REQUEST_TIMEOUT_S, VendorApi, open_client
from crewlet.features.outbound.failure import PostFailed
from crewlet.sources import fields

CACHE_BYTES: Final = 16 * 1024 * 1024
LOG_END_BYTES: Final = 64 * 1024
MAX_PAUSE_S: Final = 3600.0

MERGE_TIMEOUT_S: Final = 300.0
"""The time limit of a merge. It is long, because Gitea may stop halfway if the client hangs up."""

CONFLICT: Final = "a conflict"
"""Stands in for the message of a 409, which Gitea lacks if git could not merge."""

GITHUB_VERSION: Final = "2022-11-28"
"""The version of GitHub's API that is requested. Later ones lack `merge_commit_sha`."""

_RIGHTS: Final = (
    (r"/merge(-async)?$|/branches/|/contents/", "Contents", "repository"),
    (r"/pulls", "Pull requests", "repository"),
    (r"/issues|/labels", "Issues", "issue"),
    (r"/status$", "Commit statuses", "repository"),
    (r"/actions/", "Actions", "repository"),
    (r"/user$", "Metadata", "user"),
    (r"", "Metadata", "repository"),
)
"""For a path: the permission of GitHub, and the scope of Gitea. The first match counts."""


class Read(NamedTuple):
    """A cached response: its ETag, its body, and its `Link` header for the next page."""

    etag: str = ""
    body: bytes = b""
    link: str = ""


class Memory:
    """What is remembered for one token between connections. Losing it costs only requests.

    That is its login, the end of a rate limit, and a cache of reads, from which the least recently
    used are dropped. `denied_until` says how long each kind of read that was refused is skipped.
    `reading` has a lock for each URL that is being read.
    """

    def __init__(self) -> None:
        self.login: str | None = None
        self.limited_until: datetime | None = None
        self.denied_until: dict[str, datetime] = {}
        self._reads: OrderedDict[str, Read] = OrderedDict()
        self._bytes = 0
        self.reading = WeakValueDictionary[str, asyncio.Lock]()

    def recall(self, url: str) -> Read:
        """Return the last read, or an empty one."""
        return self._reads.get(url, Read())

    def keep(self, url: str, read: Read) -> None:
        if url in self._reads:
            self._forget(url)
        self._reads[url] = read
        self._bytes += len(url) + len(read.body)
        while self._bytes > CACHE_BYTES:
            self._forget(next(iter(self._reads)))

    def _forget(self, url: str) -> None:
        self._bytes -= len(url) + len(self._reads.pop(url).body)


class ForgeApi(VendorApi):
    """Its methods raise PostFailed. During a rate limit they do so without a request."""

    def __init__(
        self, address: Address, token: str, http: httpx2.AsyncClient, clock: Clock, memory: Memory
    ) -> None:
        super().__init__(address.vendor, address.api, f"Bearer {token}", http, clock)
        self.address = address
        self.memory = memory
        self._token = token

    def now(self) -> datetime:
        return self._clock.now()

    async def write(self, method: str, path: str, body: object) -> Any:
        return await self._request(method, self.url + path, {}, body, writes=True)

    async def graphql(self, query: str, **variables: str | int) -> Any:
        """Return the `data` of GitHub's answer. Raises PostFailed if it has `errors`.

        GitHub refuses a GraphQL request with the status 200.
        """
        url = self.url.removesuffix("/v3") + "/graphql"  # Enterprise Server has /api/graphql
        body = {"query": query, "variables": variables}
        answer = await self._request("POST", url, {}, body, writes=True)
        if errors := fields.items(answer, "errors"):
            raise PostFailed("refused", f"github refused: {fields.short(errors[0], 'message')}")
        return fields.obj(answer, "data")

    async def end_of_log(self, path: str) -> str:
        """Return the last LOG_END_BYTES of a CI log, or '' if the forge does not give it.

        GitHub answers with a redirect to another server, which is followed without the token.
        """
        request = self._http.build_request("GET", self.url + path)
        response, data = await self._exchange(request, writes=False)
        if response.status_code == httpx2.codes.FOUND:
            data = await _end_of(response.headers.get("location", ""))
        elif not response.is_success or len(data) > MAX_BYTES:
            return ""
        return data[-LOG_END_BYTES:].decode(errors="replace")

    def refused(self, reason: str) -> PostFailed:
        return PostFailed("setup", reason, fix="replace `workspace.token`: `crewlet secret set`")

    def wrong_url(self, what: str) -> PostFailed:
        fix = f"correct `workspace.repo`, `workspace.forge` or `api_urls.{self.vendor}`"
        return PostFailed("setup", f"{self.url} {what}", fix=fix)

    async def _exchange(
        self, request: httpx2.Request, writes: bool
    ) -> tuple[httpx2.Response, bytes]:
        """Send a request. On GitHub, reads of the same URL are sent one after another.

        All pull requests read their base. When it moves, only the first read then counts against
        the rate limit, and the others get a 304.
        """
        if writes or self.vendor != "github":
            return await self._conditional(request, writes)
        async with self.memory.reading.setdefault(str(request.url), asyncio.Lock()):
            return await self._conditional(request, writes)

    async def _conditional(
        self, request: httpx2.Request, writes: bool
    ) -> tuple[httpx2.Response, bytes]:
        """Send a request with the cached ETag, and turn a 304 into the cached response.

        GitHub does not count a 304 against the rate limit.
        """
        if (until := self.memory.limited_until) and self.now() < until:
            raise self._limited(until)
        url = str(request.url)
        # A page of a timeline can be short, and gain a next one without a change of its ETag.
        is_cached = not writes and not request.url.path.endswith("/timeline")
        known = self.memory.recall(url) if is_cached else Read()
        if known.etag:
            request.headers["If-None-Match"] = known.etag
        if self.vendor == "github":
            request.headers["Accept"] = "application/vnd.github+json"
            request.headers["X-GitHub-Api-Version"] = GITHUB_VERSION
        response, data = await super()._exchange(request, writes)
        link = response.headers.get("link", "")
        if known.etag and response.status_code == httpx2.codes.NOT_MODIFIED:
            self.memory.keep(url, known)
            headers = {"link": link or known.link}
            return httpx2.Response(200, headers=headers, request=request), known.body
        if response.is_success and is_cached and "etag" in response.headers:
            self.memory.keep(url, Read(response.headers["etag"], data, link))
        return response, data or (b"{}" if writes else b"")  # Gitea answers a merge without a body

    def _limit_s(self, request: httpx2.Request) -> float:
        return MERGE_TIMEOUT_S if request.url.path.endswith("/merge") else super()._limit_s(request)

    def _failure(self, response: httpx2.Response, detail: str, writes: bool) -> PostFailed:
        """Return the error for a failed response, with its fix. A rate limit is remembered."""
        path = response.request.url.path
        has_moved = response.headers.get("location", "").startswith(f"{self.url}/repositories/")
        if has_moved and not re.search(r"/issues/\d", path):  # an issue can move by itself
            why = f"{self.address.name} was renamed or moved"
            return PostFailed("setup", why, fix="correct `workspace.repo`")
        if response.status_code == httpx2.codes.CONFLICT and path.endswith("/merge"):
            detail = detail or CONFLICT
        failure = super()._failure(response, detail, writes)
        if failure.retry_after_s and not failure.unknown:
            pause = timedelta(seconds=min(failure.retry_after_s, MAX_PAUSE_S))
            self.memory.limited_until = self.now() + pause
            return self._limited(self.memory.limited_until)
        if failure.status in (403, 404):  # a 404 also hides what the token may not see
            right = self._right_for(path, writes)
            if "x-oauth-scopes" in response.headers:  # GitHub's answer to a classic token
                right = "the scope `repo`, and its account write access,"
            fix = f"give `workspace.token` {right} for {self.address.name}"
            failure.fix = with_token_advice(fix, self._token)
        return failure

    def _limited(self, until: datetime) -> PostFailed:
        reason = f"{self.vendor} limits the rate of requests until {until:%H:%M} UTC"
        return PostFailed("outage", reason, retry_after_s=(until - self.now()).total_seconds())

    def _right_for(self, path: str, writes: bool) -> str:
        """Name the permission or scope that a token needs for this request."""
        path = path.rpartition(f"/repos/{self.address.name}")[2]
        _, permission, scope = next(one for one in _RIGHTS if re.search(one[0], path))
        level = "write" if writes else "read"
        if self.vendor == "github":
            return f"the permission `{permission}: {level}`"
        return f"the scope `{level}:{scope}`"


async def _end_of(url: str) -> bytes:
    """Download without the token, and keep only the end."""
    end = b""
    try:
        async with (
            asyncio.timeout(REQUEST_TIMEOUT_S),
            open_client(url) as http,
            http.stream("GET", url) as response,
        ):
            async for chunk in response.raise_for_status().aiter_bytes():
                end = (end + chunk)[-LOG_END_BYTES:]
    except httpx2.HTTPError, httpx2.InvalidURL, TimeoutError:
        return b""
    return end
