"""A node's two HTTP ports, for webhooks and for the dashboard, and their addresses.

A port imports its server when it opens, because that is slow and an embedded node may open none.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from actors.admin import Refused
from crewlet.company import NodeSettings
from crewlet.company.node_file import DASHBOARD_PORT, DashboardSettings
from crewlet.framework.people import lower
from crewlet.web.api.origins import WILDCARDS
from crewlet.web.api.tokens import UNBOUND, Grant, Holder, Role, Tokens

if TYPE_CHECKING:
    from crewlet.web.server import Application, WebServer

LINK_S: Final = 60.0
"""How long a login link is valid by default."""
PORT_FILE: Final = "dashboard-port.txt"


class WebhookPort:
    """The port on which the node receives webhooks. It is closed until `open` is called."""

    def __init__(self, settings: NodeSettings) -> None:
        self._settings = settings.api
        self._server: WebServer | None = None

    @property
    def url(self) -> str:
        """The base URL; empty while the port is closed."""
        return _url(self._settings.host, self._server)

    async def open(self, app: Application) -> None:
        from crewlet.web.server import WebServer

        self._server = WebServer()
        await self._server.start(app, self._settings.host, self._settings.port)

    async def close(self) -> None:
        if self._server:
            await self._server.stop()


class DashboardPort:
    """The port of the API and the dashboard. Open it only if `settings.enabled`."""

    def __init__(self, settings: NodeSettings) -> None:
        self.settings = settings.dashboard or DashboardSettings(enabled=False)
        self._node_id = settings.node.id
        self._server: WebServer | None = None

    @property
    def url(self) -> str:
        """The dashboard's address; empty while the port is closed."""
        own = _url(WILDCARDS.get(self.settings.host, self.settings.host), self._server)
        return own and (self.settings.url.rstrip("/") or own)

    @property
    def is_local(self) -> bool:
        """Whether the address leads here only from this machine."""
        host = urlsplit(self.url).hostname or ""
        return host.rpartition(".")[2] in ("localhost", "::1") or host.startswith("127.")

    def check_open(self) -> None:
        if not self.url:
            raise Refused(
                "no_listener",
                f"{self._node_id} serves no dashboard; write `dashboard: {{enabled: true}}` "
                "in its node file and restart it",
            )

    async def link(
        self,
        tokens: Tokens,
        role: Role = "operator",
        valid_s: float = LINK_S,
        by: str = "",
        *,
        holder: Holder = UNBOUND,
        invited: bool = False,
        maker: Grant | None = None,
        inviter: Holder | None = None,
    ) -> str:
        """Return a link that logs one browser in, if it is opened within `valid_s`."""
        self.check_open()
        if not holder.person_id:  # only a person can be an admin
            role = lower(role, "operator")
        code = await tokens.login_code(
            role, valid_s, by, holder=holder, invited=invited, maker=maker, inviter=inviter
        )
        return f"{self.url}/#code={code}"

    async def open(self, app: Application, data: Path | None = None) -> None:
        """Open the port, and save its number in the `data` folder for the next start.

        A browser keeps unsent drafts per origin, so another port would hide them. Raises
        NodeRefused if a port that the settings name is taken.
        """
        from crewlet.web.kept_port import start_on_kept_port
        from crewlet.web.server import WebServer

        self._server = WebServer(sockets=True, port_setting="as `dashboard.port` in the node file")
        host, port = self.settings.host, self.settings.port
        file = data and data / PORT_FILE
        await start_on_kept_port(self._server, app, host, port, DASHBOARD_PORT, file)

    async def close(self) -> None:
        if self._server:
            await self._server.stop()


def _url(host: str, server: WebServer | None) -> str:
    port = server.port if server else 0
    return f"http://{f'[{host}]' if ':' in host else host}:{port}" if port else ""
