"""Mints the installation tokens of GitHub Apps, which GitHub lets expire after an hour."""

import asyncio
from datetime import datetime, timedelta
from typing import Any, Final

import msgspec
from msgspec import Struct

from actors.ports import Clock
from crewlet.common import redaction
from crewlet.company.sections.answers import GitHubApp
from crewlet.features.outbound.api import VendorApi, open_client
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.thread import moment
from crewlet.sources import fields

REUSE_FOR: Final = timedelta(minutes=10)
"""How long a token is reused. So a token that is given out lasts at least 50 more minutes."""

EXPIRY_MARGIN: Final = timedelta(minutes=5)
"""During an outage a token is given out until this long before it expires."""

JWT_FROM_S: Final = -60
JWT_UNTIL_S: Final = 8 * 60
"""The validity of the app's JWT, relative to now.

It allows for a wrong clock: GitHub refuses a JWT from the future, or one that ends more than 10
minutes from now.
"""


class _Token(Struct, frozen=True):
    """An installation token. `origin` is its app and API URL. Times are by the node's clock."""

    text: str
    origin: tuple[GitHubApp, str]
    minted: datetime
    expires: datetime


class AppTokens:
    """A node's tokens, by the name of their app. They are kept only in memory."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._tokens: dict[str, _Token] = {}
        self._locks: dict[str, asyncio.Lock] = {}

    async def token(self, name: str, app: GitHubApp, url: str, transport: Any = None) -> str:
        """Return a valid token of the app `name`, for the API at `url`. Raises PostFailed.

        A token is minted anew after REUSE_FOR. If GitHub is down then, the old one serves while it
        lasts.
        """
        async with self._locks.setdefault(name, asyncio.Lock()):
            cached = self._tokens.get(name)
            cached = cached if cached is not None and cached.origin == (app, url) else None
            if cached is not None and self._clock.now() < min(
                cached.minted + REUSE_FOR, cached.expires - EXPIRY_MARGIN
            ):
                return cached.text
            try:
                cached = self._tokens[name] = await self._mint(name, app, url, transport)
            except PostFailed as failure:
                is_valid = cached is not None and self._clock.now() < cached.expires - EXPIRY_MARGIN
                if cached is None or not is_valid or failure.kind != "outage":
                    raise
            return cached.text

    async def _mint(self, name: str, app: GitHubApp, url: str, transport: Any) -> _Token:
        """Ask GitHub for a new installation token, and register it for redaction."""
        now = self._clock.now()
        what = f"the GitHub App {name} got no token"
        fix = f"check `id`, `installation` and `key` of `github_apps.{name}`, and the node's clock"
        try:
            # Only tests pass a `transport`, and they sign without a thread.
            signed = _jwt(app, now) if transport else await asyncio.to_thread(_jwt, app, now)
        except ValueError:
            reason = f"{what}: its key is not a private RSA key without a passphrase"
            raise PostFailed("setup", reason, fix=fix) from None
        redaction.register_renewed(f"jwt of {name}", [signed])
        body = {"repositories": app.repositories} if app.repositories else {}
        async with open_client(url, transport) as http:
            api = VendorApi("github", url, f"Bearer {signed}", http, self._clock)
            try:
                path = f"/app/installations/{app.installation}/access_tokens"
                answer = await api.post(path, body, writes=False)
            except PostFailed as failure:
                reason = f"{what}: {failure}"
                if failure.kind == "outage":
                    raise PostFailed(
                        "outage", reason, retry_after_s=failure.retry_after_s
                    ) from None
                raise PostFailed("setup", reason, fix=fix) from None
        text = fields.text(answer, "token")
        expires = moment(fields.text(answer, "expires_at"))
        if not text or expires is None:
            raise api.wrong_url("answered without an installation token")
        redaction.register_renewed(f"token of {name}", [text])
        return _Token(text, (app, url), now, expires - api.skew)


def _jwt(app: GitHubApp, now: datetime) -> str:
    """Return the signed JWT with which the app asks for a token.

    Raises ValueError for an unusable key. It has no message, because the library's may quote the
    key.
    """
    # The import is slow, so it is done here, in the worker thread.
    import jwt

    seconds = int(now.timestamp())
    issuer = int(app.id) if app.id.isdecimal() else app.id  # older servers need a number
    claims = {"iat": seconds + JWT_FROM_S, "exp": seconds + JWT_UNTIL_S, "iss": issuer}
    # An `.env` file has each value on one line, so the key's line breaks may be escaped.
    key = app.key.reveal().replace("\\n", "\n")
    try:
        return jwt.api_jws.encode(msgspec.json.encode(claims), key, algorithm="RS256")
    except jwt.PyJWTError, ValueError, TypeError, AttributeError:
        raise ValueError from None
