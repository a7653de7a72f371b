"""The port that shows artifacts. An agent's HTML is not trusted, so it gets its own origin.

Cookies ignore ports, so browsers send the dashboard's cookie here too. This module never reads it.
"""

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

import structlog
from starlette.requests import Request
from starlette.responses import HTMLResponse, PlainTextResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from actors.admin import Refused
from crewlet.common.text_files import NotText, decoded
from crewlet.features.artifacts.files import names, operations
from crewlet.features.artifacts.files.arguments import OfFile, ShowArtifact
from crewlet.features.artifacts.files.hosting import Hosting
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.domain import Rejected
from crewlet.web.api.refusals import failure_of, status_of
from crewlet.web.artifacts.documents import markdown_page, share_page
from crewlet.web.artifacts.sending import Sender, as_attachment
from crewlet.web.artifacts.tickets import Tickets

log = structlog.get_logger(__name__)

RENDERED_BYTES: Final = 512 * 1024
"""Longer Markdown is shown as plain text."""

_PATH: Final = re.compile(r"/([ts])/([A-Za-z0-9_-]{32})(?:/(.*))?", re.DOTALL)
"""The kind of link, its secret, and the path of a file.

With `t`, the dashboard shows one version to a person who is logged in. `s` shows the latest version
to a visitor without a login.
"""

_HEADERS: Final = {
    b"content-security-policy": b"sandbox; default-src 'none'",
    b"x-content-type-options": b"nosniff",
    b"referrer-policy": b"no-referrer",
    b"x-dns-prefetch-control": b"off",
    b"x-robots-tag": b"noindex",
    b"cache-control": b"no-store",
}


def policy(base: str, parent: str) -> str:
    """Return the Content-Security-Policy of an artifact's files.

    Scripts may run, but load only URLs below `base`. Only the origin `parent` may frame the page,
    and that page's own policy keeps the frame from navigating away.
    """
    return (
        f"sandbox allow-scripts; default-src {base} data: blob: 'unsafe-inline' 'unsafe-eval'; "
        f"form-action 'none'; base-uri 'none'; frame-ancestors {parent}"
    )


class Listener:
    """Serves `/t/TICKET/PATH`, the page `/s/TOKEN` of a share, and its files `/s/TOKEN/PATH`."""

    def __init__(self, access: Callable[[], LogAccess], tickets: Tickets, sender: Sender) -> None:
        self._access = access
        self._tickets = tickets
        self._sender = sender

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        started = False

        async def with_headers(message: Message) -> None:
            nonlocal started
            if not started:
                message["headers"] = list((_HEADERS | dict(message["headers"])).items())
            started = True
            await send(message)

        try:
            respond = await self._route(Request(scope))
            await respond(scope, receive, with_headers)
        except Exception as error:
            if not started:
                await _refusal(error)(scope, receive, with_headers)

    async def _route(self, request: Request) -> ASGIApp:
        found = _PATH.fullmatch(request.scope["path"])
        if found is None or request.method not in ("GET", "HEAD"):
            raise Refused("not_found", "there is nothing at this address")
        kind, secret, path = found.groups()
        access = self._access()
        files_url = access.use(Hosting).files_url
        base = f"{files_url}/{kind}/{secret}/"
        if kind == "t":
            ticket = await self._tickets.check(secret)
            id = ticket.artifact
            version = ticket.version
            parent = ticket.parent
        else:
            id = await operations.shared(access, secret)
            version = 0
            parent = files_url
            if not path:
                shown = (await operations.show(access, ShowArtifact(artifact=id))).value
                page = share_page(shown, base, request.query_params.get("file", ""))
                return HTMLResponse(page, headers={"content-security-policy": _page_policy(base)})
        if path and path.endswith("/"):
            path += "index.html"
        framed = request.headers.get("sec-fetch-dest") == "iframe"
        present = partial(_presented, policy(base, parent), framed)
        file = OfFile(artifact=id, version=version, path=path or "")
        return self._sender.file(access, file, present)


def _page_policy(base: str) -> str:
    return (
        f"default-src 'none'; style-src 'unsafe-inline'; frame-src {base}; form-action 'none'; "
        "base-uri 'none'; frame-ancestors 'none'"
    )


async def _presented(content_policy: str, framed: bool, path: str, data: bytes) -> Response:
    """Return a file with this content security policy. `framed` says that an iframe asks for it.

    Outside a frame, nothing would stop a page from navigating away, so there the file is marked as
    a download. Browsers ignore that mark for a page's scripts, styles and images.
    """
    kind = names.type_of(path)
    headers = {"content-security-policy": content_policy, "access-control-allow-origin": "*"}
    if not framed:
        headers |= as_attachment(path)
    elif kind == "text/markdown" and len(data) <= RENDERED_BYTES:
        with suppress(NotText):  # it is then shown as plain text
            page = await asyncio.to_thread(markdown_page, path, decoded(data))
            return HTMLResponse(page, headers=headers)
    if framed and kind.startswith("text/") and kind != "text/html":
        kind = "text/plain"
    if kind.startswith("text/"):
        with suppress(UnicodeDecodeError):  # otherwise the file's own declaration counts
            data.decode()
            kind += "; charset=utf-8"
    return Response(data, headers={**headers, "content-type": kind})


def _refusal(error: Exception) -> Response:
    """Return an error as plain text. An unexpected one is only logged: a visitor has no login."""
    if isinstance(error, Rejected) and error.reason == "not_found":
        return PlainTextResponse("There is no such file, or this link has ended.\n", 404)
    failure = failure_of(error) if isinstance(error, Refused) else None
    if failure is not None:
        return PlainTextResponse(f"{failure.message}\n", status_of(failure))
    log.warning("artifact_not_served", error=f"{type(error).__name__}: {error}")
    return PlainTextResponse("The file cannot be read now. Try again later.\n", 503)
