"""`/auth/login` and `/auth/callback`: a browser gets a session through OpenID Connect.

An attempt is a row in the coordination store, so the callback may reach any node. Its `state` is
the digest of a cookie, so only the browser that began an attempt can end it.
"""

import asyncio
import hashlib
import hmac
import html
import re
import secrets
from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

import msgspec
import structlog
from msgspec import Struct, field
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Route

from actors.admin import Refused
from actors.ports import Clock
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import Codec, StoreTable
from crewlet.common.extras import extra_command
from crewlet.company.node_file import DashboardSettings
from crewlet.errors import NodeRefused, StoreUnavailable
from crewlet.web.api.bindings import Bindings
from crewlet.web.api.guard import Login
from crewlet.web.api.proxy import visitor_of
from crewlet.web.api.rate import Rate
from crewlet.web.api.refusals import failure_of, status_of
from crewlet.web.api.session_endpoint import set_session_cookie
from crewlet.web.api.tokens import holder_of

if TYPE_CHECKING:
    from crewlet.web.api.oidc import Provider

ATTEMPT_S: Final = 600
"""How long a person has to sign in at the provider."""

CODE_S: Final = 60.0
"""The lifetime of the login code that the callback creates and at once trades for a session."""

_PAGE_ROUTE: Final = re.compile(r"#/[\w/?&=%.:~+@-]{0,500}", re.ASCII)
"""A page of the dashboard, as a URL fragment that starts with `#/`."""

_PAGE: Final = (
    '<!doctype html><html lang="en"><meta charset="utf-8"><title>crewlet</title>'
    '<meta name="viewport" content="width=device-width"><meta name="color-scheme" '
    'content="light dark">{head}<h1>{title}</h1><p>{text}</p><p><a href="{url}">{link}</a></p>'
)

log = structlog.get_logger(__name__)


class Attempt(Struct, frozen=True):
    """`page` is the dashboard's page to open afterwards."""

    nonce: str
    verifier: str
    page: str = field(name="place")
    expires_at: datetime


_UNLESS_USED: Final = Codec[Attempt | None](
    lambda attempt: msgspec.json.encode(attempt) if attempt else b"used",
    lambda value: None if value == b"used" else msgspec.json.decode(value, type=Attempt),
)
"""Stores an attempt as JSON, and one that was used (None) as the bytes `used`."""

ATTEMPTS: Final = StoreTable(
    Bucket("sign_ins", age_s=ATTEMPT_S, log=OWNERSHIP), "{state}", _UNLESS_USED, erasure="no_text"
)


class SignIn:
    """Serves the two routes of a sign-in. Raises NodeRefused if Authlib is not installed."""

    def __init__(
        self,
        settings: DashboardSettings,
        login: Login,
        bindings: Bindings,
        store: Store,
        clock: Clock,
    ) -> None:
        if find_spec("authlib") is None:
            raise NodeRefused(f"`dashboard.oidc` needs Authlib: {extra_command('oidc')}")
        self._settings = settings
        self._login = login
        self._bindings = bindings
        self._store = store
        self._clock = clock
        self._url = settings.url.rstrip("/")
        self._cookie = f"{login.cookie}_sign_in"
        self._rate = Rate()
        self._loaded: Provider | None = None

    def routes(self) -> list[Route]:
        steps = {"/auth/login": self._begin, "/auth/callback": self._end}
        return [Route(path, partial(self._serve, step)) for path, step in steps.items()]

    async def _serve(
        self, step: Callable[[Request], Awaitable[Response]], request: Request
    ) -> Response:
        """Run one step of a sign-in. A client that accepts HTML gets a refusal as a page."""
        try:
            if not self._bindings.company().iam:
                raise Refused("domain_off", "signing in needs `iam: true` in the company file")
            if not self._rate.allows(self._clock.monotonic()):
                raise Refused("too_many", "too many sign-ins at once; try again")
            return await step(request)
        except (Refused, StoreUnavailable) as error:
            if "text/html" not in request.headers.get("accept", ""):
                raise
            failure = failure_of(error)
            again = f"{self._url}/auth/login"
            text = f"{failure.message} ({failure.code})"
            return HTMLResponse(
                _page("Not signed in", text, again, "Try again"), status_of(failure)
            )

    async def _begin(self, request: Request) -> Response:
        """Store a new attempt, and redirect the browser to the provider."""
        secret, nonce, verifier = (secrets.token_urlsafe(32) for _ in range(3))
        url = await (await self._provider()).login_url(_state(secret), nonce, verifier)
        page = request.query_params.get("to", "")
        until = self._clock.now() + timedelta(seconds=ATTEMPT_S)
        # Accept only a page of the dashboard. Otherwise a link could send a person to another site.
        attempt = Attempt(nonce, verifier, page if _PAGE_ROUTE.fullmatch(page) else "", until)
        await ATTEMPTS.write(self._store, _state(secret), attempt)
        response = RedirectResponse(url, 303)
        secure = self._url.startswith("https:")
        # Lax, because the browser comes back from the provider's site.
        response.set_cookie(
            self._cookie, secret, ATTEMPT_S, secure=secure, httponly=True, samesite="lax"
        )
        return response

    async def _end(self, request: Request) -> Response:
        """Handle the provider's callback: verify the account, and give the browser a session."""
        attempt = await self._take_attempt(request)
        query = request.query_params
        if "code" not in query:
            reason = query.get("error_description") or query.get("error", "no code")
            raise Refused("unauthorized", f"the provider refused the sign-in: {reason[:200]}")
        provider = await self._provider()
        subject, email = await provider.account(query["code"], attempt.nonce, attempt.verifier)
        person = await self._bindings.people.sign_in(
            visitor_of(email, subject, self._settings.join)
        )
        authenticator = self._login.authenticator
        holder = holder_of(person)
        code = await authenticator.tokens.login_code("admin", CODE_S, "sign-in", holder=holder)
        if (session := await authenticator.log_in(code)) is None:
            raise Refused("busy", "the session could not be stored; try again", exit=1)
        log.info("signed_in", person=person.login)
        # A page that refreshes, not a redirect: a redirect would continue the navigation from the
        # provider's site, in which the browser does not send the SameSite=Strict session cookie.
        url = f"{self._url}/{attempt.page}"
        refresh = f'<meta http-equiv="refresh" content="0; url={html.escape(url)}">'
        response = HTMLResponse(_page("Signed in", person.login, url, "Continue", refresh))
        # This page's URL contains the provider's code, which must not leak as a referrer.
        response.headers["referrer-policy"] = "no-referrer"
        response.delete_cookie(self._cookie, httponly=True, samesite="lax")
        set_session_cookie(self._login, response, *session, self._url)
        return response

    async def _take_attempt(self, request: Request) -> Attempt:
        """Return this browser's attempt and mark it as used. Of two racing calls, one gets it."""
        state = _state(request.cookies.get(self._cookie, ""))
        is_same_browser = hmac.compare_digest(
            state.encode(), request.query_params.get("state", "").encode()
        )
        refusal = Refused("unauthorized", "this sign-in was used, has expired, or began elsewhere")
        row = await ATTEMPTS.read(self._store, state) if is_same_browser else None
        if row is None or (attempt := row.value) is None:
            raise refusal
        if not await ATTEMPTS.try_write(self._store, state, None, row.revision):
            raise refusal
        if self._clock.now() >= attempt.expires_at:
            raise refusal
        return attempt

    async def _provider(self) -> Provider:
        if self._loaded is None:
            oidc = await asyncio.to_thread(import_module, "crewlet.web.api.oidc")
            callback = f"{self._url}/auth/callback"
            self._loaded = oidc.Provider(self._settings.oidc, callback, self._clock)
        return self._loaded


def _state(secret: str) -> str:
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


def _page(title: str, text: str, url: str, link: str, head: str = "") -> str:
    return _PAGE.format(
        head=head, title=title, text=html.escape(text), url=html.escape(url), link=link
    )
