"""nats-py's client, with the changes that accounts with limits and encoded passwords need."""

import re
import time
from collections import deque
from typing import Any, Final
from urllib.parse import unquote

import structlog
from nats.aio.client import Client

from crewlet.broker.jetstream.wire.parser import CountingParser
from crewlet.broker.jetstream.wire.subscription import read_headers

log = structlog.get_logger(__name__)

SUBSCRIPTIONS: Final = 32
"""Subscriptions that the guide asks for. An idle node holds 11, and a request under way one."""

LEAST_SUBSCRIPTIONS: Final = 16
"""A client refuses to start with fewer."""

TOO_MANY_SUBSCRIPTIONS: Final = (
    "the server refused a subscription: raise max_subscriptions of the server or the account to "
    f"{SUBSCRIPTIONS}, plus one for each mailbox that an EventQueue reads"
)

LOG_EVERY_S: Final = 60.0
"""Seconds between two log lines about the same kind of refusal."""

_DENIED: Final = re.compile(r'permissions violation for publish to "([^"]+)"')
KEPT_DENIALS: Final = 64


class NatsClient(Client):
    """With `decode`, the user and the password of each URL are percent-decoded."""

    def __init__(self, *, decode: bool = True) -> None:
        super().__init__()
        self._ps = CountingParser(self)
        self._decode = decode
        self._logged_at: dict[str, float] = {}
        self.refused_subscriptions = 0
        self.denied: deque[str] = deque(maxlen=KEPT_DENIALS)
        """The latest subjects to which this user could not publish, in lower case."""

    def _setup_server_pool(self, connect_url: list[str]) -> None:
        super()._setup_server_pool(connect_url)
        self._take_credentials()

    def set_server_pool(self, servers: list[str]) -> None:
        super().set_server_pool(servers)
        self._take_credentials()

    def _take_credentials(self) -> None:
        """Take the credentials out of each server's URL, and percent-decode them if asked to.

        Other servers that such a server announces inherit them.
        """
        for server in self._server_pool:
            if server.url_credentials is None:
                continue
            server.uri = server.uri._replace(netloc=server.uri.netloc.rpartition("@")[2])
            self._auth_configured = True
            if self._decode:
                user, password = server.url_credentials
                server.url_credentials = unquote(user), password and unquote(password)

    async def _process_info(self, info: dict[str, Any], initial_connection: bool = False) -> None:
        """An account's own `max_payload` comes in a later INFO, which nats-py does not read."""
        if info.get("max_payload", 0) > 0:
            self._max_payload = info["max_payload"]
        await super()._process_info(info, initial_connection)

    async def _process_headers(self, headers: bytes | None) -> dict[str, str] | None:
        """nats-py's own reader makes a Python call for each letter of a header's name."""
        return (read_headers(headers) or None) if headers else None

    async def _process_err(self, err_msg: str) -> None:
        """Log an error line of the server, and keep the connection after a refused subscription.

        The server keeps it too. nats-py would close it, and each reconnect would be refused alike.
        """
        if "maximum subscriptions exceeded" in err_msg:
            self.refused_subscriptions += 1
            self._warn("broker_subscription_refused", TOO_MANY_SUBSCRIPTIONS)
            return
        self.denied.extend(_DENIED.findall(err_msg))
        denied = "permissions violation" in err_msg
        self._warn("broker_permission_denied" if denied else "broker_error", err_msg.strip("'"))
        await super()._process_err(err_msg)

    def _warn(self, event: str, reason: str) -> None:
        now = time.monotonic()
        if now - self._logged_at.get(event, -LOG_EVERY_S) >= LOG_EVERY_S:
            self._logged_at[event] = now
            log.warning(event, reason=reason)
