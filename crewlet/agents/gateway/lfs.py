"""Git LFS through the gateway.

git-lfs first sends a "batch" request that lists objects. The host's answer has a URL and
credentials for each transfer, and some hosts repeat the workspace's token there. The sandbox must
not see that. So the gateway keeps the URL and the credentials, and gives git-lfs a URL of its own.
"""

import secrets
from typing import Any, Final
from urllib.parse import urljoin

import msgspec
from msgspec import Struct

from crewlet.agents.gateway.exchange import Exchange, Refusal
from crewlet.agents.gateway.upstream import Upstream, body_of, passed_on

TRANSFERS: Final = "/-/lfs/"
"""The start of the gateway's own paths for transfers."""
MAX_BATCH_BYTES: Final = 8 * 1024 * 1024
MAX_TRANSFERS: Final = 10_000
"""The most offered transfers that are remembered. git-lfs asks for 100 objects at a time."""

_METHODS: Final = {"download": "GET", "upload": "PUT", "verify": "POST"}
_MAX_REDIRECTS: Final = 3
JSON: Final = b"application/vnd.git-lfs+json"


class _Action(Struct):
    href: str
    header: dict[str, str] | None = None


class Transfers:
    """The transfers that the git host `site` has offered to one turn."""

    def __init__(self, site: str, base: str, upstream: Upstream) -> None:
        self._site = site
        self._base = base
        self._upstream = upstream
        # The HTTP method and the host's action of each transfer, by its path at the gateway.
        self._offered: dict[str, tuple[str, _Action]] = {}

    async def batch(self, exchange: Exchange, url: str, token: dict[bytes, bytes]) -> None:
        """Forward a batch request with `token`, and replace each transfer's URL in the answer."""
        batch_request = _json_object(await exchange.whole_body(MAX_BATCH_BYTES), 400)
        body = msgspec.json.encode(batch_request | {"transfers": ["basic"]})
        headers = passed_on(exchange.headers, b"content-length", b"accept-encoding") | token
        async with self._upstream.request("POST", url, headers, body) as response:
            data = bytearray()
            async for chunk in response.aiter_bytes():
                data += chunk
                if len(data) > MAX_BATCH_BYTES:
                    raise Refusal(502, "the git host's LFS answer is too long")
        if (status := response.status_code) != 200:
            # After a 401, git-lfs would ask for a password.
            await exchange.answer(403 if status == 401 else status, bytes(data), JSON)
            return
        answer = _json_object(bytes(data), 502)
        try:
            for one in answer.get("objects") or ():
                actions = one.pop("_links", None) or {}  # the name in early versions of LFS
                if actions := one.pop("actions", None) or actions:
                    one["actions"] = {
                        name: self._proxied_action(name, actions[name])
                        for name in _METHODS.keys() & actions
                    }
                    one["authenticated"] = True  # git-lfs then looks for no credentials
        except TypeError, AttributeError, msgspec.ValidationError:
            raise Refusal(502, "the git host's LFS answer cannot be read") from None
        await exchange.answer(200, msgspec.json.encode(answer), JSON)

    async def make(self, exchange: Exchange, token: dict[bytes, bytes]) -> None:
        """Carry out a transfer that `batch` has offered. `token` is sent only to the git host."""
        method, action = self._offered.get(exchange.path, ("", None))
        if action is None or method != exchange.method:
            raise Refusal(404, "the git host has not offered this transfer")
        client_headers = passed_on(exchange.headers)
        action_headers = {k.lower().encode(): v.encode() for k, v in (action.header or {}).items()}
        action_headers.pop(b"transfer-encoding", None)
        url = action.href
        headers = (
            client_headers | (token if url.startswith(f"{self._site}/") else {}) | action_headers
        )
        for _ in range(_MAX_REDIRECTS + 1):
            async with self._upstream.request(method, url, headers, body_of(exchange)) as response:
                if method != "GET" or not response.has_redirect_location:
                    response_headers = passed_on(response.headers.raw).items()
                    await exchange.stream(
                        response.status_code, response_headers, response.aiter_raw()
                    )
                    return
                # A redirect may lead to another host, which must not get the action's credentials.
                url = urljoin(url, response.headers["location"])
                headers = client_headers | (token if url.startswith(f"{self._site}/") else {})
        raise Refusal(502, "the git host redirects too often")

    def _proxied_action(self, name: str, action: object) -> dict[str, str]:
        """Remember an offered transfer, and return the action that git-lfs gets in its place."""
        path = TRANSFERS + secrets.token_hex(16)
        self._offered[path] = _METHODS[name], msgspec.convert(action, _Action)
        if len(self._offered) > MAX_TRANSFERS:
            del self._offered[next(iter(self._offered))]
        return {"href": self._base + path}


def _json_object(data: bytes, status: int) -> dict[str, Any]:
    try:
        return msgspec.json.decode(data, type=dict[str, Any])
    except ValueError, RecursionError:
        raise Refusal(status, "an LFS batch must be a JSON object") from None
