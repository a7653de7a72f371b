"""What a request to a server at a URL needs to be accepted: headers and OAuth tokens."""

import asyncio
import importlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

from crewlet.broker.coordination.store import Store
from crewlet.company.secret import Secret

if TYPE_CHECKING:
    from crewlet.agents.tools.logins import Logins

type HeaderValue = Callable[[Secret], Awaitable[str]]
"""Gives the text of a value in `headers`. It is called for each request, so that a token in it can
be renewed. It may raise SeatBlocked."""


class Credentials:
    """Without a `store`, tokens are kept in memory. Relative paths start in `folder`."""

    def __init__(self, store: Store | None, folder: Path, header_value: HeaderValue) -> None:
        self.header_value = header_value
        self._store = store
        self._folder = folder
        self._logins: Logins | None = None

    async def logins(self) -> Logins:
        """Load the OAuth client in a thread, because that is slow."""
        if self._logins is None:
            module = await asyncio.to_thread(importlib.import_module, "crewlet.agents.tools.logins")
            self._logins = self._logins or module.Logins(self._store, self._folder)
        return self._logins
