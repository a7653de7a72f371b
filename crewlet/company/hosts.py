"""The entries of `workspace.network`, and which hosts and addresses they allow. No I/O."""

import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Network,
    ip_address,
    ip_network,
)
from typing import Final
from urllib.parse import urlsplit

from msgspec import Struct

OPEN: Final = "open"
REGISTRIES: Final = "registries"
MIRRORS: Final = "mirrors"
"""The package mirrors of the node's user, which only that node knows."""

LOOPBACK: Final = "loopback"
"""Lets a command on macOS use the loopback address. On Linux a sandbox has a private one."""

LOCALHOST: Final = "localhost"
WEB_PORTS: Final = (80, 443)

_REGISTRIES: Final = (
    *("pypi.org", "files.pythonhosted.org", "conda.anaconda.org"),
    *("registry.npmjs.org", "registry.yarnpkg.com", "repo.yarnpkg.com", "jsr.io", "npm.jsr.io"),
    *("index.crates.io", "static.crates.io", "proxy.golang.org", "sum.golang.org"),
    *("rubygems.org", "index.rubygems.org", "repo.maven.apache.org", "repo1.maven.org"),
    *("services.gradle.org", "downloads.gradle.org"),
    *("plugins.gradle.org", "plugins-artifacts.gradle.org"),
    "api.nuget.org",
)
_NAME: Final = re.compile(r"([a-z0-9_-]{1,63}\.){0,30}[a-z0-9_-]{1,63}")
_WITH_PORT: Final = re.compile(r"(\[.*\]|[^:]*):([0-9]{1,5})")
_NAT64: Final = IPv6Network("64:ff9b::/96")
_GLOBAL_UNICAST: Final = IPv6Network("2000::/3")
_SPECIAL: Final = (IPv4Network("192.0.0.0/24"), IPv4Network("168.63.129.16/32"))
"""Protocol assignments, and Azure's host agent. Python counts some of them as global."""


class Rule(Struct, frozen=True):
    """A name, `*.suffix`, `*` or a network. Without `ports`, any port matches."""

    hosts: str | IPv4Network | IPv6Network
    ports: tuple[int, ...] = WEB_PORTS

    def matches(self, host: str, port: int) -> bool:
        if self.ports and port not in self.ports:
            return False
        address = _address(host)
        if not isinstance(self.hosts, str):
            return address is not None and address in self.hosts
        if self.hosts.startswith("*."):
            return address is None and host.endswith(self.hosts[1:])
        return self.hosts in ("*", host)


def rules_of(entry: str) -> list[Rule]:
    """Return what one entry allows. Raises ValueError."""
    if entry == OPEN:
        return [Rule("*", ())]
    if entry in (LOOPBACK, MIRRORS):
        return []
    if entry == REGISTRIES:
        return [Rule(host) for host in _REGISTRIES]
    host, port = split_port(entry)
    ports = (port,) if port else WEB_PORTS
    if host == LOCALHOST:  # no other name always has these addresses
        return [Rule(one, ports) for one in (host, ip_network("127.0.0.1"), ip_network("::1"))]
    with suppress(ValueError):
        return [Rule(ip_network(host), ports)]
    if _NAME.fullmatch(host.removeprefix("*.")) is None or host.rpartition(".")[2].isdigit():
        raise ValueError(entry)
    return [Rule(host, ports)]


def split_port(text: str) -> tuple[str, int]:
    """Return the host in its normal form, and the port or 0. Raises ValueError."""
    with_port = _WITH_PORT.fullmatch(text)
    host, port = (with_port[1], int(with_port[2])) if with_port else (text, 0)
    if with_port and not 0 < port < 65536:
        raise ValueError(text)
    return host.strip("[]").lower().removesuffix("."), port


def is_host(host: str) -> bool:
    """Whether the text is a well-formed host name or IP address."""
    return _NAME.fullmatch(host) is not None or ("%" not in host and _address(host) is not None)


def is_loopback(host: str) -> bool:
    address = _address(host)
    return host == LOCALHOST or (address is not None and address.is_loopback)


def entry_for(host: str, port: int) -> str:
    """Return the entry that allows this host."""
    if port in WEB_PORTS:
        return host
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class Hosts:
    """The entries of one `workspace.network`. Raises ValueError for a malformed one."""

    def __init__(self, entries: Iterable[str]) -> None:
        entries = list(entries)
        self.has_mirrors = MIRRORS in entries
        self._rules = [rule for entry in entries for rule in rules_of(entry)]

    def lists(self, host: str, port: int) -> bool:
        """Whether an entry allows this host and port.

        Ask before the name is resolved, because a DNS lookup can carry data out too.
        """
        return any(rule.matches(host, port) for rule in self._rules)

    def admits(self, address: str, port: int) -> bool:
        """Whether a sandbox may connect to the `address` that a listed name has resolved to.

        A private address must be listed itself, so that a public name cannot lead into the local
        network.
        """
        networks = (rule for rule in self._rules if not isinstance(rule.hosts, str))
        return is_public(address) or any(rule.matches(address, port) for rule in networks)


def is_public(text: str) -> bool:
    """Whether the text is a public IP address. An IPv4 address inside an IPv6 one decides."""
    address = _address(text)
    if isinstance(address, IPv6Address):
        inner = IPv4Address(address.packed[-4:]) if address in _NAT64 else address.sixtofour
        if inner is not None:
            return is_public(str(inner))
        return address in _GLOBAL_UNICAST and address.is_global
    if address is None or any(address in network for network in _SPECIAL):
        return False
    return address.is_global and not address.is_multicast


def _address(host: str) -> IPv4Address | IPv6Address | None:
    try:
        address = ip_address(host)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def is_local(url: str) -> bool:
    """Whether the server is on this machine or in its network."""
    with suppress(ValueError):
        host = urlsplit(url).hostname or ""
        if re.fullmatch(r"[\w-]+|.*\.(localhost|local|internal|lan)", host):
            return True
        return not ip_address(host).is_global
    return False
