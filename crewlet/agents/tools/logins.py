"""OAuth for tool servers at a URL, with the client of the `mcp` package.

That package is slow to import, so this module is loaded on demand, through `Credentials.logins`.
"""

import asyncio
import secrets
import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import httpx2
import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from mcp.client import oauth

from crewlet.agents.tools.http import plain_client
from crewlet.agents.tools.limits import StartFailed
from crewlet.agents.tools.token_store import TokenStore
from crewlet.broker.coordination.store import Store
from crewlet.common.redaction import redacted
from crewlet.common.text_files import decoded
from crewlet.company.sections.tool_oauth import OAuthSpec
from crewlet.company.sections.tools import ServerAddress, ToolServerSpec

ASSERTION_VALID_S: Final = 120
"""How long a signed client assertion is valid."""

_TYPES: Final = "urn:ietf:params:oauth:token-type:"
_SESSION: Final = "operator"
"""The session id that the library requires for a login. It is the same for all logins."""


class Logins:
    """The tokens of all servers. Seats share those with the same `url` and `oauth.account`."""

    def __init__(self, store: Store | None, folder: Path) -> None:
        self._store = TokenStore(store)
        self._folder = folder
        self._apps: dict[tuple[str, OAuthSpec], oauth.OAuthApp] = {}
        self._challenges: dict[tuple[str, str], oauth.Challenge] = {}

    def auth(self, address: ServerAddress) -> oauth.UserAuth:
        """Return what adds a token to each request, and renews it. Raises StartFailed."""
        spec = address.oauth
        assert spec is not None
        if (address.url, spec) not in self._apps:
            try:
                self._apps[address.url, spec] = oauth.OAuthApp(
                    "crewlet",
                    store=self._store,
                    client_metadata_url=spec.client_metadata_url or None,
                    server_settings={address.url: self._settings(spec)},
                    steps=_Steps(),
                    http_client_factory=plain_client,
                )
            except ValueError as error:
                raise StartFailed(f"has an unusable `oauth`: {redacted(str(error))}") from None
        app = self._apps[address.url, spec]
        return app.auth(address.url, user_id="company", account=spec.account or None)

    def failure(self, spec: ToolServerSpec, error: oauth.OAuthError) -> StartFailed:
        """Describe why no token was accepted, and remember what the next login must ask for."""
        assert spec.address.oauth is not None
        if isinstance(error, oauth.AuthorizationRequiredError):
            if error.challenge is not None:
                self._challenges[_login_of(spec.address)] = error.challenge
            more = " with more scopes" if error.reason == "insufficient_scope" else ""
            if spec.address.oauth.grant == "login":
                fix = f"run `crewlet tools login SEAT {spec.name}`"
                return StartFailed(f"needs a login{more}", fix=fix)
        return _failure(spec, error)

    async def start(self, spec: ToolServerSpec, port: int) -> oauth.AuthorizationRequest:
        """Begin a login, and return the request that the person's browser must open.

        The browser is redirected to `port` on the person's own machine. Raises StartFailed.
        """
        address = spec.address
        assert address.oauth is not None
        # Unless the issuer is fixed, each one needs its own path (RFC 9700, section 4.4.2.2).
        path = "callback" if address.oauth.issuer else "{issuer_hash}/callback"
        try:
            return await self.auth(address).start_authorization(
                self._challenges.get(_login_of(address)),
                session_id=_SESSION,
                redirect_uri=f"http://127.0.0.1:{port}/{path}",
            )
        except oauth.OAuthError as error:
            raise _failure(spec, error) from None

    async def finish(self, spec: ToolServerSpec, callback: str) -> tuple[str, ...]:
        """Store the tokens for the URL that the browser reached, and return their scopes."""
        auth = self.auth(spec.address)
        try:
            await auth.finish_authorization(callback, session_id=_SESSION)
            self._challenges.pop(_login_of(spec.address), None)
            return (await auth.status()).scopes
        except oauth.OAuthError as error:
            raise _failure(spec, error) from None

    async def end(self, spec: ToolServerSpec) -> bool:
        """Delete the tokens. True if their issuer has also revoked them. Raises StartFailed."""
        try:
            return await self.auth(spec.address).delete_tokens()
        except oauth.OAuthError as error:
            raise _failure(spec, error) from None

    def _settings(self, spec: OAuthSpec) -> oauth.ServerSettings:
        client = None
        if spec.client_id:
            client = oauth.RegisteredClient(
                issuer=spec.issuer,
                client_id=spec.client_id,
                client_secret=spec.client_secret.reveal() if spec.client_secret else None,
                assertion_provider=_signer(spec),
            )
        grants: Mapping[str, oauth.Grant] = {
            "client_credentials": oauth.client_credentials,
            "id_token": oauth.jwt_bearer(partial(self._exchange_token, spec)),
        }
        return oauth.ServerSettings(
            client=client,
            issuer=spec.issuer or None,
            grant=grants.get(spec.grant),
            scopes=spec.scopes or (None if spec.grant == "login" else ()),
            allow_fixed_redirect_uri=bool(spec.issuer),
        )

    async def _exchange_token(self, spec: OAuthSpec, context: oauth.GrantContext) -> str:
        """Exchange the company's ID token for a grant for this server (RFC 8693)."""
        try:
            token = decoded(await asyncio.to_thread((self._folder / spec.id_token_file).read_bytes))
        except (OSError, ValueError) as error:
            raise oauth.OAuthError(f"cannot read `id_token_file`: {error}") from None
        form = {
            "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
            "requested_token_type": f"{_TYPES}id-jag",
            "subject_token_type": f"{_TYPES}id_token",
            "subject_token": token.strip(),
            "audience": context.issuer,
            "resource": context.resource,
            "scope": " ".join(context.scopes),
            "client_id": spec.idp_client_id,
        }
        try:
            async with plain_client() as client:
                given = {name: value for name, value in form.items() if value}
                response = await client.post(spec.idp_token_url, data=given)
        except httpx2.RequestError:
            raise oauth.OAuthUnavailableError("`idp_token_url` could not be reached") from None
        if not response.is_success:
            is_down = response.status_code == 429 or response.is_server_error
            kind = oauth.OAuthUnavailableError if is_down else oauth.OAuthError
            raise kind(f"`idp_token_url` answered HTTP {response.status_code}")
        return str(response.json()["access_token"])


class _Steps(oauth.OAuthSteps):
    async def discover(self, ctx: oauth.StepContext, /) -> oauth.Discovery:
        """Discover the issuer, and accept a wrong issuer name if all its URLs are on the server.

        Under MCP 2025-03-26 a server is its own issuer, whatever name its metadata gives it.
        """
        try:
            return await super().discover(ctx)
        except oauth.OAuthError as error:
            if error.reason != "issuer_mismatch" or ctx.settings.issuer:
                raise
            lenient = replace(ctx.settings, skip_issuer_metadata_validation=True)
            found = await super().discover(replace(ctx, settings=lenient))
            server = found.authorization_server
            urls = (server.issuer, server.token_endpoint, server.authorization_endpoint or "")
            if {urlsplit(url)[:2] for url in urls} != {urlsplit(ctx.server_url)[:2]}:
                raise
            return found


def _login_of(address: ServerAddress) -> tuple[str, str]:
    """Return what identifies a login: the server's URL and the account."""
    return address.url, "" if address.oauth is None else address.oauth.account


def _failure(spec: ToolServerSpec, error: oauth.OAuthError) -> StartFailed:
    text = str(error)
    fix = f"check `tools.{spec.name}.oauth`"
    if isinstance(error, oauth.PreRegistrationRequiredError):
        text = f"{error.issuer} does not let clients register themselves"
        fix = (
            "register a client there with the redirect URI http://127.0.0.1:PORT/callback, set "
            "`issuer` and `client_id` under `oauth`, and log in with --port PORT"
        )
    else:  # the library's advice names its own classes
        text = ". ".join(part for part in text.split(". ") if "ServerSettings" not in part)
    if error.error_code and error.error_code not in text:
        text += f" ({error.error_code})"
    outage = isinstance(error, oauth.OAuthUnavailableError)
    return StartFailed(f"gave no access: {redacted(text)[:500]}", outage=outage, fix=fix)


def _signer(spec: OAuthSpec) -> oauth.AssertionProvider | None:
    """Return a function that signs the client's assertions (RFC 7523), or None without a key.

    Raises ValueError if `private_key` cannot be read.
    """
    if spec.private_key is None:
        return None
    try:
        key = serialization.load_pem_private_key(spec.private_key.reveal().encode(), None)
    except ValueError, TypeError:
        raise ValueError("`private_key` is not an unencrypted key in PEM") from None
    algorithm = "EdDSA" if isinstance(key, ed25519.Ed25519PrivateKey) else "RS256"
    if isinstance(key, ec.EllipticCurvePrivateKey):
        algorithm = "ES512" if key.key_size == 521 else f"ES{key.key_size}"

    async def sign(audience: str) -> str:
        now = int(time.time())
        client = spec.client_id
        times = {"iat": now, "exp": now + ASSERTION_VALID_S, "jti": secrets.token_hex(16)}
        claims = {"iss": client, "sub": client, "aud": audience, **times}
        return jwt.encode(claims, key, algorithm)  # type: ignore[arg-type]

    return sign
