"""Monitors the connection between a leaf's server and the cluster members.

The node's client stays connected to its local server even when the members are unreachable. But
pending pulls and messages in transit are lost with the leaf connection, so the client must treat
its loss as a disconnect of its own. The server reports a loss only in its log; recovery is detected
by a request to the members.
"""

import asyncio
import re
from typing import Final

import structlog
from msgspec import Struct

from actors.ports import NotLive, Unavailable
from actors.tasks import cancel_and_wait
from crewlet.broker.jetstream.wire.api import Api, ApiError
from crewlet.broker.server.log_monitor import LogTail
from crewlet.common.chores import Chore, Chores

log = structlog.get_logger(__name__)

CHECK_EVERY_S: Final = 0.2
"""Interval between checks of the log. It delays detection, and a check costs one stat call."""

ASK_S: Final = 1.0

_BROKE: Final = re.compile(r"Leafnode connection (?:created|closed)")
_TROUBLE: Final = re.compile(r"\[ERR\] (.*)")


class LinkStatus(Struct, frozen=True):
    """What new log lines show: whether the connection `broke`, and the last error, if any."""

    broke: bool
    trouble: str


def news(lines: str) -> LinkStatus:
    """Parse new log lines. A newly created connection means that the previous one was lost."""
    found = _TROUBLE.findall(lines)
    return LinkStatus(_BROKE.search(lines) is not None, found[-1].strip()[:200] if found else "")


class LinkWatch:
    """Reports the state of the leaf connection to the client between `start` and `stop`."""

    def __init__(self, api: Api, tail: LogTail) -> None:
        self._api = api
        self._connection = api.connection
        self._tail = tail
        self._task: asyncio.Task[None] | None = None
        self.trouble = ""
        self._connection.set_linked(False)
        self._connection.on_down.append(lambda: self._connection.set_linked(False))

    def start(self, chores: Chores) -> None:
        if self._task is None:
            self._task = chores.create_task(
                Chore("leaf-link", self._check_connection, CHECK_EVERY_S)
            )

    async def stop(self) -> None:
        task = self._task
        self._task = None
        await cancel_and_wait(task)

    async def _check_connection(self) -> None:
        """Check once whether the leaf connection has broken, or is back.

        It is back if a member answers and the log shows no new loss from the time of that request.
        """
        status = self._read()
        if self._connection.connected:
            if status.broke:
                log.warning("broker_leaf_unlinked", reason=status.trouble)
                self._connection.set_linked(False)
        elif await self._answers() and "connection closed" not in self._tail.new_lines():
            self.trouble = ""
            log.info("broker_leaf_linked")
            self._connection.set_linked(True)

    def _read(self) -> LinkStatus:
        status = news(self._tail.new_lines())
        if status.trouble and status.trouble != self.trouble:
            self.trouble = status.trouble
            log.warning("broker_leaf_trouble", reason=status.trouble)
        return status

    async def _answers(self) -> bool:
        """True if a member answers a JetStream request over the leaf connection."""
        try:
            await self._api.call("INFO", wait_s=ASK_S)
        except ApiError, NotLive, Unavailable:
            return False
        return True
