"""Declares the table that stores the OAuth tokens of tool servers.

It is a module of its own, so that a backup can list the table without the slow import of `mcp`.
"""

from typing import Final

from crewlet.broker.coordination.store import TOOL_LOGINS
from crewlet.broker.coordination.table import TEXT, StoreTable

LOGINS: Final = StoreTable(
    TOOL_LOGINS, "{key}", TEXT, until="for good", erasure="no_text", backup="never"
)
"""The tokens are never backed up: a backup leaves the machine, and logging in again is easy."""
