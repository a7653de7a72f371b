"""Lets programs that know no proxy, such as a database client, connect out of the sandbox.

Each server that the company file lists gets a loopback address in the sandbox, and a line in its
/etc/hosts. With `db.example.com:5432` listed, that name may resolve to 127.1.0.3 there.

The relay, a helper inside the sandbox, listens on that address and port. For each connection it
asks the node's gateway for a tunnel like any other client, so the gateway alone decides what is
reached.
"""

import hashlib
import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Network
from pathlib import Path
from typing import Final

from msgspec import Struct

from crewlet.agents.workspaces.sandbox.confinement import HOSTS_FILE
from crewlet.company.hosts import LOCALHOST, entry_for, is_host, rules_of

FIRST_PORT: Final = 1024
"""The lowest port that is forwarded. No process of a sandbox may listen on a lower one."""

_OWN: Final = IPv4Address("127.0.0.1")
_FOR_NAMES: Final = IPv4Address("127.1.0.1")
"""Listed names get addresses from here up. The relay treats lower ones as the sandbox itself."""


class Forward(Struct, frozen=True):
    """A connection to `address` and `port` in the sandbox leads to that port of `host`."""

    address: str
    port: int
    host: str

    @property
    def is_to_loopback(self) -> bool:
        return self.host in (self.address, LOCALHOST)

    def __str__(self) -> str:
        return f"{self.address}={entry_for(self.host, self.port)}"


def forwards_of(entries: Iterable[str]) -> list[Forward]:
    """Return a forward for each listed host and port from FIRST_PORT up.

    A pattern such as `*.example.com`, or an IP address outside loopback, gets none. A program can
    reach those only through the proxy.
    """
    names = {LOCALHOST: _OWN, os.uname().nodename.lower(): _OWN}
    found: dict[tuple[str, int], Forward] = {}
    for rule in (rule for entry in entries for rule in rules_of(entry)):
        for port in (port for port in rule.ports if port >= FIRST_PORT):
            if not isinstance(rule.hosts, str):  # an IP network, and not a name
                for address in _on_loopback(rule.hosts):
                    found.setdefault((address, port), Forward(address, port, address))
            elif is_host(rule.hosts):
                address = str(names.setdefault(rule.hosts, _FOR_NAMES + len(names)))
                found.setdefault((address, port), Forward(address, port, rule.hosts))
    return list(found.values())


def _on_loopback(network: IPv4Network | IPv6Network) -> Iterator[str]:
    """Yield one loopback address of the network, preferably 127.0.0.1, or nothing."""
    if _OWN in network:
        yield str(_OWN)
    elif network.is_loopback:
        yield str(network.network_address)


def hosts_file(forwards: Iterable[Forward], folder: Path) -> Path:
    """Write the sandbox's /etc/hosts into `folder`, and return its path. Raises OSError.

    The machine's own name is mapped to 127.0.0.1, because its real address, as in a container, may
    not exist in the sandbox. The machine's own /etc/hosts follows the new lines.
    """
    lines = [f"{_OWN} {LOCALHOST} {os.uname().nodename}\n"]
    lines += (f"{one.address} {one.host}\n" for one in forwards if not one.is_to_loopback)
    text = os.fsencode("".join(dict.fromkeys(lines)))
    file = folder / f"hosts-{hashlib.sha256(text).hexdigest()[:16]}"
    if not file.exists():
        with suppress(OSError):
            text += HOSTS_FILE.read_bytes()
        file.write_bytes(text)
    return file
