"""A node's admin endpoint, a Unix socket in its data folder, and the client for it.

This package defines no verbs and prints nothing: the node supplies the table of verbs, and the
caller formats the rows.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from actors.admin.client import AdminClient, CallFailed, NoAnswer, NotRunning, ReaderGone
from actors.admin.protocol import Caller, Failure, Refused, Stopped, Verb
from actors.admin.unix_socket import AlreadyServed, UnsafeFolder, socket_path

if TYPE_CHECKING:
    from actors.admin.endpoint import Endpoint
else:

    def __getattr__(name: str) -> object:
        """Import the endpoint on first use: it needs asyncio, and a client does not."""
        if name not in ("Endpoint", "endpoint"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        module = import_module("actors.admin.endpoint")
        return module.Endpoint if name == "Endpoint" else module


__all__ = [
    "AdminClient",
    "AlreadyServed",
    "CallFailed",
    "Caller",
    "Endpoint",
    "Failure",
    "NoAnswer",
    "NotRunning",
    "ReaderGone",
    "Refused",
    "Stopped",
    "UnsafeFolder",
    "Verb",
    "socket_path",
]
