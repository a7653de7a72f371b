"""The end of the greeting of `crewlet up`: the dashboard's address or a login link."""

import asyncio
import getpass
import os
from contextlib import suppress
from typing import Final

from crewlet.errors import CrewletError
from crewlet.node.node import Node

LINK_MINUTES: Final = 15
LINK_TIMEOUT_S: Final = 3.0
STDOUT: Final = 1


async def dashboard_lines(node: Node) -> list[str]:
    """Return the lines that tell how to open the dashboard; none if the node serves none."""
    if not node.api.url:
        return []
    if _read_by_a_person():
        with suppress(CrewletError, TimeoutError):
            async with asyncio.timeout(LINK_TIMEOUT_S):
                link = await node.api.link("admin", LINK_MINUTES * 60, _user())
            return [
                f"login        the link works once, within {LINK_MINUTES} minutes; "
                "for another: crewlet dashboard",
                f"dashboard    {link}",
            ]
    return [f"dashboard    {node.api.url}  (for a login link: crewlet dashboard)"]


def _read_by_a_person() -> bool:
    """Whether the output goes to a person's terminal and not into a log.

    The login link makes its reader an operator, so it must not be logged. CI jobs and containers
    (where the node is process 1) log even a terminal's output.
    """
    return os.isatty(STDOUT) and not os.environ.get("CI") and os.getpid() != 1


def _user() -> str:
    try:
        return getpass.getuser()
    except KeyError, OSError:  # the uid has no name
        return ""
