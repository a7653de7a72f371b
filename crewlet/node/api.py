"""A node's API: its tokens and verbs, and the listener that serves them with the dashboard."""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, Final

from actors.admin import Refused
from crewlet.api.authenticator import Authenticator
from crewlet.api.origins import WILDCARDS, Origins
from crewlet.api.tokens import Role
from crewlet.company.node_file import DASHBOARD_PORT, DashboardSettings
from crewlet.errors import NodeRefused
from crewlet.node.verbs.dispatcher import VerbDispatcher
from crewlet.node.verbs.server import operations_of
from crewlet.web import WebServer

if TYPE_CHECKING:
    from crewlet.api.app import Application
    from crewlet.api.desk import Desk
    from crewlet.node.node import Node

LINK_S: Final = 60.0


class NodeApi:
    """Opens a port only if the node's settings have `dashboard`."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._settings = node.settings.dashboard or DashboardSettings(enabled=False)
        self._server = WebServer(sockets=True, port_setting="as `dashboard.port` in the node file")

    @cached_property
    def authenticator(self) -> Authenticator:
        return Authenticator(self._node.broker.store, self._node.clock)

    @cached_property
    def desk(self) -> Desk:
        from crewlet.api.desk import Desk  # late, because its table imports this package

        return Desk(
            VerbDispatcher(self._node, operations_of(self._node)).verbs(), self._node.current.get
        )

    @property
    def url(self) -> str:
        """The dashboard's address; empty if the node serves none."""
        if not self._server.port:
            return ""
        host = WILDCARDS.get(self._settings.host, self._settings.host)
        own = f"http://{f'[{host}]' if ':' in host else host}:{self._server.port}"
        return self._settings.url.rstrip("/") or own

    async def link(self, role: Role = "operator", valid_s: float = LINK_S, by: str = "") -> str:
        """Return a link that logs one browser in, if it is opened within `valid_s`."""
        if not self.url:
            raise Refused(
                "no_listener",
                f"{self._node.node_id} serves no dashboard; write `dashboard: {{enabled: true}}` "
                "in its node file and restart it",
            )
        return f"{self.url}/#code={await self.authenticator.tokens.login_code(role, valid_s, by)}"

    async def start(self) -> None:
        """Raises NodeRefused if a port that the settings name is taken."""
        if not self._settings.enabled:
            return
        app, host, port = self.app(), self._settings.host, self._settings.port
        try:
            await self._server.start(app, host, DASHBOARD_PORT if port is None else port)
        except NodeRefused:
            if port is not None:
                raise
            await self._server.start(app, host, 0)

    async def stop(self) -> None:
        await self._server.stop()
        await self.authenticator.stop()

    def app(self) -> Application:
        from crewlet.api.app import make_api
        from crewlet.api.guard import Login

        node = self._node
        return make_api(
            self.desk,
            Login(self.authenticator, node.company.name),
            Origins(self._settings),
            stream=node.live.serve,
            metrics=node.metrics.exposition,
        )
