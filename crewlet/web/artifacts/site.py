"""What artifacts add to a node's HTTP: three routes on the API's port, and the second port."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import cached_property
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlsplit

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Match, Route
from starlette.types import ASGIApp, Receive, Scope, Send

from actors.admin import Refused
from crewlet.broker.coordination.store import Store
from crewlet.company.node_file import ARTIFACTS_PORT, ArtifactSettings
from crewlet.features.artifacts.files import operations
from crewlet.features.artifacts.files.arguments import OfFile, ShowArtifact
from crewlet.features.artifacts.files.feature import LOG
from crewlet.features.artifacts.files.hosting import Hosting
from crewlet.framework.domains.calls import decoded
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.domains.verbs import refused
from crewlet.storage.statelog.answers import Freshness, Surface
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.storage.statelog.surfaces import ReadParams
from crewlet.web.api.domains import Extension, has_body, path_args, status_and_headers, write_args
from crewlet.web.api.guard import Login, json_body
from crewlet.web.api.origins import WILDCARDS
from crewlet.web.api.table import Endpoint
from crewlet.web.api.verb_runner import VerbRunner
from crewlet.web.artifacts.listener import Listener
from crewlet.web.artifacts.sending import Sender, as_attachment
from crewlet.web.artifacts.tickets import Tickets
from crewlet.web.artifacts.uploads import form_args
from crewlet.web.kept_port import start_on_kept_port
from crewlet.web.responses import json_response
from crewlet.web.server import WebServer

UPLOADS_AT_ONCE: Final = 2
"""An upload is held in memory, so the others wait."""

PORT_FILE: Final = "artifacts-port.txt"

FILE: Final = "/artifacts/{artifact}/{version:int}/{path:path}"
TICKETS: Final = "/artifacts/{artifact}/tickets"


class ArtifactSite:
    """Serves artifacts: upload, download and tickets on the API's port, and pages on a second.

    A ticket is a secret URL on the second port, which shows one version of an artifact in a frame.
    """

    def __init__(
        self, runner: VerbRunner, login: Login, store: Store, settings: ArtifactSettings
    ) -> None:
        self._runner = runner
        self._login = login
        self._settings = settings
        self._tickets = Tickets(store, login, runner.domains.service.clock)
        self._sender = Sender()
        self._uploads = asyncio.Semaphore(UPLOADS_AT_ONCE)
        self._hosting = self._access().use(Hosting)
        self._hosting.acting_token = login.bindings.acting_token if login.bindings else None
        self._server = WebServer(port_setting="as `artifacts.port` in the node file")
        self.listener = Listener(self._access, self._tickets, self._sender)

    @cached_property
    def extension(self) -> Extension:
        routes = (
            _FormRoute("/artifacts", self._upload, methods=["POST"]),
            Route(TICKETS, _RefusalWrapper(self._ticket), methods=["POST"]),
            Route(FILE, _RefusalWrapper(self._download), methods=["GET"]),
        )
        return Extension(LOG.name, routes, _PATHS, lambda: self._hosting.files_url)

    async def open(self, dashboard_url: str, data: Path | None) -> None:
        """Start listening on the second port, unless it is open already.

        The port is kept in the `data` folder, because shared links name it. Raises NodeRefused if a
        port that the settings name is taken.
        """
        if self._hosting.files_url:
            return
        host = self._settings.host
        port = self._settings.port
        file = data and data / PORT_FILE
        await start_on_kept_port(self._server, self.listener, host, port, ARTIFACTS_PORT, file)
        host = WILDCARDS.get(host, host)
        local_url = f"http://{f'[{host}]' if ':' in host else host}:{self._server.port}"
        self._hosting.files_url = self._settings.url.rstrip("/") or local_url
        self._hosting.dashboard_url = dashboard_url

    async def close(self) -> None:
        self._hosting.files_url = ""
        await self._server.stop()

    def _access(
        self, surface: Surface = "operator", freshness: Freshness | None = None
    ) -> LogAccess:
        domains = self._runner.domains
        return LogAccess(
            service=domains.service,
            company=domains.company(),
            by=Author(name="crewlet", role=SYSTEM),
            surface=surface,
            freshness=freshness or Freshness(),
            provided=domains.provided,
        )

    async def _download(self, request: Request) -> ASGIApp:
        async def present(path: str, data: bytes) -> Response:
            return Response(data, 200, as_attachment(path), "application/octet-stream")

        await self._login.grant_of(request)
        request.path_params["version"] = str(request.path_params["version"])
        args = decoded(path_args(request), OfFile)
        freshness = decoded(dict(request.query_params), ReadParams).freshness()
        return self._sender.file(self._access("rest", freshness), args, present)

    async def _ticket(self, request: Request) -> ASGIApp:
        grant = await self._login.grant_of(request)
        body = await json_body(request) if has_body(request) else {}
        args = decoded(write_args(request, self._endpoint("artifact.show"), body), ShowArtifact)
        found = (await operations.show(self._access(), args)).value
        if not (url := self._hosting.files_url):
            raise Refused("no_listener", "this node's port for artifacts is closed; see its log")
        # The Origin has the name by which the browser knows the dashboard. The guard checked it.
        parent = urlsplit(request.headers.get("origin") or self._hosting.dashboard_url)
        secret, ticket = await self._tickets.create(
            grant, found.id, found.version, f"{parent.scheme}://{parent.netloc}"
        )
        base = f"{url}/t/{secret}/"
        links = {"url": base + quote(found.entry), "base": base, "expires": ticket.expires}
        return json_response(200, {"id": found.id, "version": found.version, **links})

    async def _upload(self, request: Request) -> Response:
        grant = await self._login.grant_of(request)
        endpoint = self._endpoint("artifact.publish")
        self._runner.check(grant, endpoint)
        if request.query_params:
            raise Refused("bad_args", "an act takes its arguments in the body only", exit=2)
        async with self._uploads:
            args = await form_args(request)
            answer = await self._runner.answer(await self._login.confirmed(grant), endpoint, args)
        return Response(answer, *status_and_headers(endpoint, answer), "application/json")

    def _endpoint(self, verb: str) -> Endpoint:
        return next(one for one in self._runner.endpoints_of(LOG) if one.verb == verb)


class _FormRoute(Route):
    """Matches only a multipart form, so that a JSON request reaches the verb's own route.

    A form from another site has been refused before, by the guard's check of the Origin.
    """

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        match, found = super().matches(scope)
        kind = dict(scope["headers"]).get(b"content-type", b"").lower()
        is_form = match == Match.FULL and kind.startswith(b"multipart/form-data")
        return (match, found) if is_form else (Match.NONE, {})


class _RefusalWrapper:
    """Wraps an endpoint, to answer a state log's errors as the route of a verb does."""

    def __init__(self, endpoint: Callable[[Request], Awaitable[ASGIApp]]) -> None:
        self._endpoint = endpoint

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await (await self._endpoint(Request(scope, receive)))(scope, receive, send)
        except (LogRefusal, Rejected, BadParams) as error:
            raise refused(error) from None


def _described(name: str, about: str, content: dict[str, Any], **types: str) -> dict[str, Any]:
    """Return the OpenAPI operation of a route. `types` has the type of each path parameter."""
    refusal = {"$ref": "#/components/responses/Refused"}
    return {
        "operationId": name,
        "summary": about,
        "description": "Needs the role viewer.",
        "parameters": [
            {"name": one, "in": "path", "required": True, "schema": {"type": kind}}
            for one, kind in types.items()
        ],
        "responses": {"200": {"description": about, "content": content}, "4XX": refusal},
    }


_JSON_OBJECT: Final = {"application/json": {"schema": {"type": "object"}}}
_PATHS: Final = {
    "/artifacts/{artifact}/{version}/{path}": {
        "get": _described(
            "artifact.download",
            "A file as an attachment; version 0 is the latest",
            {"application/octet-stream": {}},
            artifact="string",
            version="integer",
            path="string",
        )
    },
    TICKETS: {
        "post": _described(
            "artifact.ticket",
            "A `url` that shows a `version` in a frame for an hour",
            _JSON_OBJECT,
            artifact="string",
        )
        | {"requestBody": {"content": _JSON_OBJECT}}
    },
}
