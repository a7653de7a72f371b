"""The client of an OpenID Connect provider: the code flow with PKCE. It needs the extra `oidc`."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

import httpx2
import msgspec
import structlog
from authlib.integrations.base_client import OAuthError
from authlib.integrations.httpx_client import AsyncOAuth2Client
from authlib.oidc.core import CodeIDToken
from joserfc import jwt
from joserfc.errors import JoseError
from joserfc.jwk import KeySet
from joserfc.jws import JWSRegistry
from msgspec import Struct

from actors.admin import Refused
from actors.ports import Clock
from crewlet.common import network
from crewlet.common.redaction import redacted
from crewlet.company.sign_in import OidcSettings, is_protected

PROVIDER_TIMEOUT_S: Final = 15.0
"""The time limit for all requests to the provider in one step of a sign-in."""

METADATA_CACHE_S: Final = 600.0
"""How long the provider's discovery document is cached."""

LEEWAY_S: Final = 120
"""How far the provider's clock may differ from ours when a token's times are checked."""

LONGEST_EMAIL: Final = 254

_SUB: Final = re.compile(r"[ -~]{1,255}")
"""A valid `sub` claim, the provider's id of an account: printable ASCII."""

_ALGORITHMS: Final = [
    *(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    *("EdDSA", "Ed25519"),
]
"""The accepted signatures: not `none`, and no HMAC, whose key would be the client's secret."""

log = structlog.get_logger(__name__)


class Metadata(Struct, frozen=True):
    issuer: str
    authorization_endpoint: str
    token_endpoint: str
    jwks_uri: str
    userinfo_endpoint: str = ""
    token_endpoint_auth_methods_supported: tuple[str, ...] = ("client_secret_basic",)


class _RoutingTransport(httpx2.AsyncBaseTransport):
    """Chooses the network route for each request, as a provider may use several hosts."""

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        async with network.route(str(request.url)).transport() as transport:
            response: httpx2.Response = await transport.handle_async_request(request)
            await response.aread()
            return response


class Provider:
    """One OpenID Connect provider. `callback` is the URL that it sends the browser back to.

    The methods raise Refused: `unauthorized` if the sign-in is rejected or its token is invalid,
    and `provider` if the provider gives no usable answer.
    """

    def __init__(self, settings: OidcSettings, callback: str, clock: Clock) -> None:
        self._settings = settings
        self._callback = callback
        self._clock = clock
        # When the cache expires, and its content.
        self._cached_metadata: tuple[float, Metadata] | None = None

    async def login_url(self, state: str, nonce: str, verifier: str) -> str:
        async with self._session() as (client, metadata):
            url, _ = client.create_authorization_url(
                metadata.authorization_endpoint, state=state, nonce=nonce, code_verifier=verifier
            )
            return str(url)

    async def account(self, code: str, nonce: str, verifier: str) -> tuple[str, str]:
        """Redeem the code. Return the account as "ISSUER SUB", and its verified e-mail or ""."""
        async with self._session() as (client, metadata):
            token = await client.fetch_token(
                metadata.token_endpoint,
                grant_type="authorization_code",
                code=code,
                code_verifier=verifier,
            )
            keys = KeySet.import_key_set(await _get(client, metadata.jwks_uri))
            claims: dict[str, Any] = self._claims(token, keys, metadata, nonce)
            sub = claims["sub"]
            if "email" not in claims and metadata.userinfo_endpoint:
                claims = await _get(client, metadata.userinfo_endpoint, with_token=True)
            if claims.get("sub") != sub or not _SUB.fullmatch(str(sub)):
                raise Refused("unauthorized", "the provider named no valid account")
            email = claims.get("email") if _is_verified(claims) else ""
            usable = isinstance(email, str) and len(email) <= LONGEST_EMAIL
            return f"{metadata.issuer} {sub}", str(email) if usable else ""

    def _claims(self, token: Any, keys: KeySet, metadata: Metadata, nonce: str) -> CodeIDToken:
        """Verify the ID token's signature, issuer, audience, nonce and times; return its claims."""
        client_id = self._settings.client_id
        registry = JWSRegistry(algorithms=_ALGORITHMS, strict_check_header=False)
        signed = jwt.decode(token["id_token"], keys, registry=registry)
        claims = CodeIDToken(
            signed.claims,
            signed.header,
            {
                "iss": {"essential": True, "value": metadata.issuer},
                "aud": {"essential": True, "value": client_id},
            },
            {"nonce": nonce, "client_id": client_id, "access_token": token.get("access_token")},
        )
        claims.validate(now=int(self._clock.now().timestamp()), leeway=LEEWAY_S)
        return claims

    @asynccontextmanager
    async def _session(self) -> AsyncIterator[tuple[Any, Metadata]]:
        """Yield a client and the provider's metadata. Any error in the block becomes Refused."""
        try:
            async with asyncio.timeout(PROVIDER_TIMEOUT_S):
                metadata = await self._metadata()
                async with self._client(metadata) as client:
                    yield client, metadata
        except Refused:
            raise
        except (OAuthError, JoseError) as error:
            why = _logged(error)
            raise Refused("unauthorized", f"the sign-in was not accepted: {why}") from None
        except Exception as error:  # Authlib passes on whatever its HTTP client or JSON raise
            why = f"{self._settings.issuer} gave no usable answer: {_logged(error)}"
            raise Refused("provider", why, exit=1) from None

    def _client(self, metadata: Metadata | None = None) -> Any:
        secret = self._settings.client_secret
        method = "none"
        if secret and metadata is not None:
            basic = "client_secret_basic" in metadata.token_endpoint_auth_methods_supported
            method = "client_secret_basic" if basic else "client_secret_post"
        return AsyncOAuth2Client(
            self._settings.client_id,
            secret.reveal().strip() if secret else None,
            token_endpoint_auth_method=method,
            scope="openid email",
            redirect_uri=self._callback,
            code_challenge_method="S256",
            timeout=PROVIDER_TIMEOUT_S,
            transport=_RoutingTransport(),
        )

    async def _metadata(self) -> Metadata:
        now = self._clock.monotonic()
        issuer = self._settings.issuer.rstrip("/")
        if self._cached_metadata is not None and now < self._cached_metadata[0]:
            return self._cached_metadata[1]
        async with self._client() as client:
            found = await _get(client, f"{issuer}/.well-known/openid-configuration")
        metadata = msgspec.convert(found, Metadata)
        if metadata.issuer.rstrip("/") != issuer:
            raise ValueError(f"it calls itself {metadata.issuer[:200]}; write that as `issuer`")
        urls = (metadata.authorization_endpoint, metadata.token_endpoint, metadata.jwks_uri)
        if not all(map(is_protected, (*urls, metadata.userinfo_endpoint or issuer))):
            raise ValueError("one of its endpoints does not use https")
        self._cached_metadata = (now + METADATA_CACHE_S, metadata)
        return metadata


def _is_verified(claims: dict[str, Any]) -> bool:
    """Microsoft Entra has no `email_verified`. Its `xms_edov` vouches for the address's domain."""
    return claims.get("email_verified", claims.get("xms_edov")) in (True, "true", "1")


async def _get(client: Any, url: str, *, with_token: bool = False) -> Any:
    response = await client.request("GET", url, withhold_token=not with_token)
    if response.status_code != 200:
        raise ValueError(f"status {response.status_code} from {url}")
    return response.json()


def _logged(error: Exception) -> str:
    """Log the error without secrets, and return the logged text."""
    text = network.describe(error) if network.setup_error(error) else str(error)
    text = redacted(text or type(error).__name__)[:300]
    log.warning("sign_in_failed", error=text)
    return text
