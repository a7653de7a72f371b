"""Caches each MCP server's list of tools, so that a turn starts only those that it calls."""

import asyncio
from collections.abc import Sequence
from typing import Final

from crewlet.agents.tools.offer import ListedTool
from crewlet.company.sections.tools import ServerAddress

CACHE_S: Final = 3600.0

ZERO_TTL_S: Final = 10.0
"""How long a list is kept if its server allows 0 s, so that not every turn has to read it."""


class Listing:
    """The last tool list of one address, and what else its server has shown.

    - `protocol`: the one that worked when `auto` did not.
    - `unused`: the fields of its answers that crewlet does not use.
    """

    def __init__(self) -> None:
        self.tools: Sequence[ListedTool] = ()
        self.protocol = ""
        self.unused: set[str] = set()
        self.read_at = _now()
        self._valid = False
        self._ttl_s = CACHE_S
        self._busy_until = 0.0

    def put(self, tools: Sequence[ListedTool], ttl_s: float | None) -> None:
        """Store a new list. `ttl_s` is how long the server lets it be kept, if it says so."""
        self.tools, self.read_at, self._valid = tools, _now(), True
        self._ttl_s = CACHE_S if ttl_s is None else ttl_s

    def expire(self) -> None:
        self._valid = False

    def is_valid(self) -> bool:
        """Whether the list serves the calls of a turn that has been offered its tools."""
        return self._valid and _now() - self.read_at < CACHE_S

    def is_fresh(self, *, needs_start: bool) -> bool:
        """Whether a new turn may use the list without reading it again.

        `needs_start` means that reading the list would start the server's process. A TTL of 0, the
        default of SDKs, is then ignored. Otherwise every turn would start every server.
        """
        kept_s = self._ttl_s or (CACHE_S if needs_start else ZERO_TTL_S)
        return self.is_valid() and _now() - self.read_at < kept_s

    def back_off(self, seconds: float) -> None:
        self._busy_until = _now() + min(seconds, CACHE_S)

    def wait_s(self) -> float:
        """The rest of the time for which the server has asked not to be called."""
        return max(0.0, self._busy_until - _now())


class Listings:
    """The listing of each address."""

    def __init__(self) -> None:
        self._listings: dict[ServerAddress, Listing] = {}

    def of(self, address: ServerAddress) -> Listing:
        """Return the address's listing. Adding a new one drops those not read for two hours."""
        if address not in self._listings:
            since = _now() - 2 * CACHE_S
            kept = {key: one for key, one in self._listings.items() if one.read_at > since}
            self._listings = kept | {address: Listing()}
        return self._listings[address]

    def put(self, address: ServerAddress, tools: Sequence[ListedTool], ttl_s: float | None) -> None:
        # Seats with different tokens usually get the same list, so they share one copy.
        same = (one.tools for one in self._listings.values() if one.tools == tools)
        self.of(address).put(next(same, tools), ttl_s)


def _now() -> float:
    return asyncio.get_running_loop().time()
