"""Decides which `Host` and `Origin` headers the listener accepts.

The client's address is never trusted: behind a tunnel or a proxy every client is on loopback.
"""

import re
from typing import Final
from urllib.parse import urlsplit

from crewlet.company.node_file import DashboardSettings

_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
WILDCARDS: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - compared, not bound
"""Addresses that mean every interface, and the loopback address that reaches each."""

_HOST: Final = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9._-]+))(?::[0-9]{1,5})?")


class Origins:
    def __init__(self, settings: DashboardSettings) -> None:
        public = urlsplit(settings.url.lower())
        usual = ":443" if public.scheme == "https" else ":80"
        # The configured URL's origin as a browser writes it, without the usual port; '' if none.
        self._public = f"{public.scheme}://{public.netloc.removesuffix(usual)}" if public[0] else ""
        self._hosts = {*_LOOPBACK, settings.host.lower(), public.hostname} - set(WILDCARDS)

    def allows_host(self, header: str, own_address: str) -> bool:
        """Whether the Host header names loopback, a configured host or the socket's own address.

        Other names are refused, because a web page can point its own at this machine (DNS
        rebinding).
        """
        found = _HOST.fullmatch(header.lower())
        return found is not None and (found[1] or found[2]) in {*self._hosts, own_address}

    def allows_origin(self, origin: str, host: str) -> bool:
        """Whether the Origin is this listener's own, by the Host header, or the public URL's.

        The port counts: a page on another port of this machine is sent the same cookies.
        """
        own = f"http://{host.lower()}"
        # If the public URL has TLS, refuse the same host without it: that page could be forged.
        if self._public == own.replace("http", "https", 1):
            own = self._public
        return bool(origin) and origin.lower() in (own, self._public)
