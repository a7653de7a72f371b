"""A node's API: serves its verbs, its live stream and its metrics on the dashboard's port."""

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING

import structlog

from crewlet.company import Company
from crewlet.errors import NodeRefused
from crewlet.node.parts import NodeParts
from crewlet.node.serving.live import LiveStream
from crewlet.node.verbs.dispatcher import VerbDispatcher
from crewlet.node.verbs.operator_tools import assistant_tools
from crewlet.node.verbs.server import operations_of
from crewlet.node.webhooks.http_ports import LINK_S, DashboardPort
from crewlet.web.api.authenticator import Authenticator
from crewlet.web.api.origins import Origins
from crewlet.web.api.tokens import Role

if TYPE_CHECKING:
    from crewlet.web.api.guard import Login
    from crewlet.web.api.verb_runner import VerbRunner
    from crewlet.web.artifacts.site import ArtifactSite
    from crewlet.web.live.tabs import Tab
    from crewlet.web.server import Application

log = structlog.get_logger(__name__)


class NodeApi:
    """The API of one node. It opens a port only if the node's settings have `dashboard`.

    Before the node has started, only `url` works. Routes, verb table and live feed are imported
    when they are first used, so that a node without a dashboard starts without them.
    """

    def __init__(self, port: DashboardPort, parts: Callable[[], NodeParts]) -> None:
        self.port = port
        self.live = LiveStream(self._feed)
        self._parts = parts

    @property
    def authenticator(self) -> Authenticator:
        return self._parts().authenticator

    @cached_property
    def runner(self) -> VerbRunner:
        from crewlet.web.api.repeats import Repeats
        from crewlet.web.api.verb_runner import VerbRunner

        node = self._parts()
        operations = operations_of(node)
        verbs = VerbDispatcher(node, operations).verbs()
        return VerbRunner(verbs, operations, node.domains, Repeats(node.broker.store, node.clock))

    @cached_property
    def artifacts(self) -> ArtifactSite:
        from crewlet.web.artifacts.site import ArtifactSite

        node = self._parts()
        return ArtifactSite(self.runner, self._login(), node.broker.store, node.settings.artifacts)

    def _login(self) -> Login:
        from crewlet.web.api.guard import Login
        from crewlet.web.api.proxy import TrustedProxy

        node = self._parts()
        settings = self.port.settings
        bindings = node.bindings
        clock = node.clock
        proxy = settings.proxy
        return Login(
            self.authenticator,
            node.company.name,
            bindings,
            proxy=TrustedProxy(proxy, settings.join, bindings, clock) if proxy else None,
            sign_in=f"{settings.url.rstrip('/')}/auth/login" if settings.oidc else "",
        )

    @property
    def url(self) -> str:
        """The dashboard's address; empty if the node serves none."""
        return self.port.url

    async def link(self, role: Role = "operator", valid_s: float = LINK_S, by: str = "") -> str:
        """Return a link that logs one browser in, if it is opened within `valid_s`."""
        holder = await self._parts().bindings.holder(None, by)
        return await self.port.link(self.authenticator.tokens, role, valid_s, by, holder=holder)

    async def start(self) -> None:
        """Open the dashboard's port, if it is enabled. Raises NodeRefused if a port is taken."""
        settings = self.port.settings
        if (settings.oidc or settings.proxy) and not self._parts().company.iam:
            log.warning("sign_in_off", reason="it needs `iam: true` in the company file")
        if settings.enabled:
            await self.port.open(self.app(), self._parts().data)
            if self._parts().company.artifacts:
                await self.artifacts.open(self.url, self._parts().data)
            self._parts().reconcile.add_listener(self._follow)

    async def _follow(self, company: Company) -> None:
        """Open or close the artifacts' port for a new revision. A taken port is only logged."""
        if not company.artifacts or not self.url:
            return await self._close_artifacts()
        try:
            await self.artifacts.open(self.url, self._parts().data)
        except NodeRefused as error:
            log.error("artifacts_port_closed", reason=str(error))

    async def _close_artifacts(self) -> None:
        if "artifacts" in vars(self):  # otherwise the cached property was never built
            await self.artifacts.close()

    async def stop(self) -> None:
        await self.port.close()
        await self._close_artifacts()
        await self.authenticator.stop()

    def app(self) -> Application:
        """Build the web application with all routes of the dashboard's port."""
        from crewlet.web.api.app import make_api
        from crewlet.web.api.sign_in import SignIn

        node = self._parts()
        settings = self.port.settings
        login = self._login()
        bindings = node.bindings
        store = node.broker.store
        clock = node.clock
        return make_api(
            self.runner,
            login,
            Origins(self.port.settings),
            stream=self.live.serve,
            metrics=node.features.scrape,
            assistant=partial(assistant_tools, node, operations_of(node)),
            sign_in=SignIn(settings, login, bindings, store, clock) if settings.oidc else None,
            extensions=lambda: [self.artifacts.extension] if node.company.artifacts else [],
        )

    async def _feed(self, tabs: Sequence[Tab]) -> None:
        from crewlet.node.serving.live_feed import LiveFeed

        await LiveFeed(self._parts(), tabs, partial(self.runner.local, "alarms", {})).run()
